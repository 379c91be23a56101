//go:build !linux

package event

// disableCoreDumps does nothing: only Linux hands sessions over.
func disableCoreDumps() error { return nil }
