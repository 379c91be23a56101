//go:build !linux

package uring

import "errors"

// Ring exists only on Linux.
type Ring struct{}

// New always fails.
func New() (*Ring, error) { return nil, errors.New("io_uring needs Linux") }

// Run makes no call.
func (*Ring) Run([]Call) int { return 0 }

// Close does nothing.
func (*Ring) Close() {}
