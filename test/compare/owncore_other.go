//go:build !linux

package main

import "context"

func measureOwnCore(_ context.Context, _ *world, r *report) error {
	r.note("A core for the proxy alone was not measured: that needs Linux.")
	return nil
}
