//go:build !linux

package aio

import (
	"errors"

	"github.com/turnout-mqtt/turnout/proxy/event/uring"
)

// Queue exists only on Linux.
type Queue struct{}

// New fails.
func New() (*Queue, error) { return nil, errors.ErrUnsupported }

// Run makes no call.
func (*Queue) Run([]uring.Call) int { return 0 }

// Close does nothing.
func (*Queue) Close() {}

// HasSeccompFilter returns false.
func HasSeccompFilter() bool { return false }
