package upstream

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// acmeDriver is a broker product that nothing else in this package knows. It publishes, and cannot delete sessions.
type acmeDriver struct {
	node      string
	published chan driver.Message
}

func (d acmeDriver) Members(context.Context, []fsm.Node) ([]driver.Member, error) {
	return []driver.Member{{Name: "acme-1", State: fsm.NodeUp, Address: d.node}}, nil
}

func (d acmeDriver) Publish(_ context.Context, m driver.Message) (driver.Result, driver.ClientLookup) {
	d.published <- m
	return driver.Result{Outcome: driver.Accepted}, nil
}

// TestNewDriverNeedsOnlyATableRow polls, checks and publishes through a driver of its own.
func TestNewDriverNeedsOnlyATableRow(t *testing.T) {
	acme := acmeDriver{node: refusing(t), published: make(chan driver.Message, 1)}
	row := func(fsm.ClusterSpec, *driver.HTTPClient) driver.Driver { return acme }
	l, spec := newFakeLog(), pollSpec("http://"+refusing(t))

	l.put(t, "west", spec) // the tables accept only the names of package fsm, so the driver borrows one here
	m := NewManager(Options{
		Tables: l.tables, Proposer: l, Guard: loopback(t), Logger: quiet(), Metrics: newTestMetrics(), Now: time.Now,
	})
	m.drivers[spec.Driver] = row
	var running sync.WaitGroup
	running.Go(func() { _ = m.Run(t.Context()) })
	t.Cleanup(running.Wait)
	waitFor(t, "the driver's node", func() bool { return l.nodes("west") == "acme-1/up" })

	spec.Driver, spec.Channel.Kind = "acme", "acme"
	checker := patientChecker(loopback(t))
	c, _ := newCommander(t, l, newTestMetrics())
	to := Target{Key: "meter-1", Cluster: &fsm.Cluster{Name: "west", Spec: spec}, Presence: Absent}
	if f := checker.Check(t.Context(), spec); len(f) != 1 || !strings.Contains(f[0].Text, "does not know") {
		t.Errorf("check without the row: %+v", f)
	}
	if r := c.Send(t.Context(), to, Command{}); r.Outcome != driver.Rejected {
		t.Errorf("command without the row: %+v", r)
	}

	checker.drivers["acme"], c.drivers["acme"] = row, row
	if f := checker.Check(t.Context(), spec); len(f) != 1 || !strings.Contains(f[0].Text, `node "acme-1"`) {
		t.Errorf("the check does not try the driver's node: %+v", f)
	}
	if r := c.Send(t.Context(), to, Command{Payload: []byte("on")}); r.Outcome != driver.Offline {
		t.Fatalf("command: %+v", r)
	}
	if m := <-acme.published; m.Topic != "devices/meter-1/commands" || string(m.Payload) != "on" {
		t.Errorf("published %+v", m)
	}
	if c.SessionDeleter(to.Cluster) != nil {
		t.Error("the driver is asked for what it did not declare")
	}
}
