//go:build !linux

package upgrade

import "errors"

const closeOnExec = 0

func adoptOrphans() error { return errors.ErrUnsupported }
