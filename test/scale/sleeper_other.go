//go:build !linux

package main

import "errors"

func runSleeper(string) error { return errors.ErrUnsupported }
