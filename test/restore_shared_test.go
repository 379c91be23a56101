package test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestRestoreResumesSharedTopics rehearses a restore beside a running installation, and then loses that one. A message
// that a broker has queued for the lost gateway must reach the other broker.
func TestRestoreResumesSharedTopics(t *testing.T) {
	t.Parallel()
	const filter = "groups/#"
	alone := func(_ int, c *node.Config) { c.Peer.Join = nil } // it starts without waiting for gossip
	var lost, w *world
	var starting sync.WaitGroup // the two elections take most of the test's time
	starting.Go(func() { lost = newWorld(t, 1, alone) })
	starting.Go(func() { w = newWorld(t, 1, alone) })
	if starting.Wait(); t.Failed() {
		return
	}
	awaitState := func(w *world, state string) {
		w.eventually("the topic to be "+state, func() (bool, string) {
			topic, err := w.operator().SharedTopic(w.ctx, filter)
			return topic.State == state, fmt.Sprint(topic, err)
		})
	}
	lost.raised()
	west, east := lost.addSite("west", 1, nil).cluster.Nodes()[0], lost.addSite("east", 1, nil).cluster.Nodes()[0]
	if _, err := lost.operator().ShareTopic(w.ctx, filter, client.SharedTopicSpec{}, client.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	awaitState(lost, "running")
	var backup bytes.Buffer
	if err := lost.operator().SaveSnapshot(w.ctx, &backup); err != nil {
		t.Fatal(err)
	}
	restore := func(o client.RestoreOptions) (result client.RestoreResult) {
		o.OtherCluster = true
		w.eventually("the restore", func() (bool, string) {
			var err error
			result, err = w.operator().RestoreSnapshot(w.ctx, bytes.NewReader(backup.Bytes()), o)
			return err == nil, fmt.Sprint(err)
		})
		return result
	}

	w.raised()
	findings := restore(client.RestoreOptions{DryRun: true}).Assessment.Findings
	isNamed := func(id string) bool { return strings.Contains(findings[0].Message, "client ID "+id+" ") }
	if len(findings) == 0 || !findings[0].Blocks || !slices.ContainsFunc(west.SeenClients(), isNamed) {
		t.Fatalf("no blocking finding names one of %q: %+v", west.SeenClients(), findings)
	}
	restore(client.RestoreOptions{Force: true})
	awaitState(w, "stopped")

	if err := lost.fleet.Close(w.ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := west.Publish(harness.Message{Topic: "groups/hall", Payload: []byte("queued"), QoS: 1}); err != nil {
		t.Fatal(err)
	}
	restore(client.RestoreOptions{ResumeSharedTopics: true})
	w.eventually("the queued message at the other broker", func() (bool, string) {
		got := east.Messages()
		return slices.ContainsFunc(got, func(m harness.Message) bool { return string(m.Payload) == "queued" }), fmt.Sprint(got)
	})
}
