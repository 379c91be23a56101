package upstream

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// acmeDriver is a broker product that nothing else in this package knows.
type acmeDriver struct{ node string }

func (d acmeDriver) Members(context.Context, []fsm.Node) ([]driver.Member, error) {
	return []driver.Member{{Name: "acme-1", State: fsm.NodeUp, Address: d.node}}, nil
}

// TestNewDriverNeedsOnlyATableRow polls and checks through a driver of its own.
func TestNewDriverNeedsOnlyATableRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		acme := acmeDriver{node: refusing()}
		row := func(fsm.ClusterSpec, *driver.HTTPClient) driver.Driver { return acme }
		l, spec := newFakeLog(), pollSpec("http://"+refusing())

		l.put(t, "west", spec) // the tables accept only the names of package fsm, so the driver borrows one here
		m := NewManager(Options{
			Tables: l.tables, Proposer: l, Guard: loopback(t), Logger: quiet(), Metrics: newTestMetrics(), Now: time.Now,
		})
		m.drivers[spec.Driver] = row
		var running sync.WaitGroup
		running.Go(func() { _ = m.Run(t.Context()) })
		t.Cleanup(running.Wait)
		waitFor(t, "the driver's node", func() bool { return l.nodes("west") == "acme-1/up" })

		spec.Driver = "acme"
		checker := patientChecker(loopback(t))
		if f := checker.Check(t.Context(), spec); len(f) != 1 || !strings.Contains(f[0].Text, "does not know") {
			t.Errorf("check without the row: %+v", f)
		}

		checker.drivers["acme"] = row
		if f := checker.Check(t.Context(), spec); len(f) != 1 || !strings.Contains(f[0].Text, `node "acme-1"`) {
			t.Errorf("the check does not try the driver's node: %+v", f)
		}
	})
}
