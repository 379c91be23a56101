//go:build scale

// Package scalehook puts the agent of test/scale into the seam of the event loops. It exists only with the build tag
// "scale". No other package below cmd/turnout has that tag, so the test runs the compiled code of the shipped program.
package scalehook

import (
	"time"

	"github.com/turnout-mqtt/turnout/proxy/internal/seam"
	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

func init() {
	link, sockets, err := agent.Start(seam.FirstSocket)
	if err != nil {
		panic(err)
	}
	probePause := 40 * time.Millisecond // the run with real sockets has many gateways, whose probes add up
	if sockets != nil {
		seam.Sockets, probePause = sockets, 10*time.Millisecond
	}
	if link != nil {
		seam.MeterLoop = func(post func(func()) bool) seam.Meter { return agent.StartMeter(link, post, probePause) }
	}
}
