//go:build integration

package console

import (
	"fmt"
	"testing"
)

// TestWaitingSessions turns carrying on, moves a sleeping device, and removes the cluster where its session waits.
func TestWaitingSessions(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.addCluster("east")
	s.assign("pump", "west")
	s.eventually("the binding", func() (bool, string) {
		s.connect("pump", 0).Disconnect()
		d, err := s.api().Device(s.ctx, "pump")
		return d.Binding != nil, fmt.Sprint(d, err)
	})
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/clusters/west")
	b.clicks("Change")
	b.clicks("Sessions follow devices that leave")
	b.clicks("Change")
	b.seesNot("The gateway tests the settings")
	b.clicks("Move devices")
	b.chooses("To", "east")
	b.clicks("Show the plan")
	b.sees("revert would lose sessions")
	b.clicks("Move 1 device")
	b.sees("done", "the device has not connected since")
	b.harmless()

	b.open("/clusters/west")
	b.sees("follow devices that leave")
	b.clicks("Remove")
	b.sees("and will be lost")
	b.clicks("Do it anyway (force)")
	b.clicks("Remove")
	b.sees("west is removed")
}
