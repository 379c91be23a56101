//go:build scale

package main

import _ "github.com/turnout-mqtt/turnout/proxy/scalehook" // for test/scale
