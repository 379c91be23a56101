//go:build integration

package console

import (
	"fmt"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// TestHandOverSwitch saves the form of a cluster with TLS hand-over, then turns the switch off and on.
func TestHandOverSwitch(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{"n1": nowhere}}
	spec.TLS = &client.UpstreamTLS{HandOver: true} // is refused until the feature level is in force
	s.written("add a cluster", func() error {
		_, err := s.api().PutCluster(s.ctx, "lab", spec, client.WriteOptions{WaitAll: true})
		return err
	})
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	for i, step := range []struct{ toggle, want bool }{{false, true}, {true, false}, {true, true}} {
		b.open("/clusters/lab")
		b.clicks("Change")
		b.types("Weight", fmt.Sprint(i+2))
		if step.toggle {
			b.clicks("Keep TLS connections when a gateway is upgraded")
		}
		b.inspects(desktop, "cluster-form")
		b.clicks("Change")
		b.clicks("Change all the same") // the node does not run
		b.sees(fmt.Sprint("Weight\n", i+2))
		c, err := s.api().Cluster(s.ctx, "lab")
		s.must(err)
		if c.Spec.TLS == nil || c.Spec.TLS.HandOver != step.want {
			t.Fatalf("step %d: %+v", i, c.Spec.TLS)
		}
	}
	b.sees("TLS, kept when a gateway is upgraded")
}
