package test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// The check of a cluster notices both wrong settings, and accepts both right ones.
func TestCheckFindsWhetherNodesShare(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	west, east := w.addSite("west", 2, nil).cluster.Nodes(), w.addSite("east", 1, nil).cluster.Nodes()
	for _, c := range []struct{ second, sharing, want string }{
		{west[1].Address(), "", "set it to shared"},
		{west[1].Address(), "shared", "[]"},
		{east[0].Address(), "", "[]"},
		{east[0].Address(), "shared", "set it to separate"},
	} {
		w.eventually(fmt.Sprint(c), func() (bool, string) {
			check, err := w.operator().CheckCluster(w.ctx, "new", client.ClusterSpec{
				Driver: "static", Sharing: c.sharing, Addresses: map[string]string{"a": west[0].Address(), "b": c.second},
			})
			return err == nil && strings.Contains(fmt.Sprint(check.Findings), c.want), fmt.Sprint(check, err)
		})
	}
}
