//go:build scale

package main

import "github.com/turnout-mqtt/turnout/internal/scaleagent"

// Only this file has the tag, so the build for test/scale shares every other package with the shipped program.
func init() {
	if err := scaleagent.Install(); err != nil {
		panic(err)
	}
}
