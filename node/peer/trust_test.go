package peer

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/credentials/testca"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// Who was let in under an authority that is trusted no more does not stay in by the connections that it has.
func TestWithdrawnAuthorityEndsConnections(t *testing.T) {
	t.Parallel()
	old, next := testca.New(t), testca.New(t)
	f := newFleet(t, 1)
	var files credentials.Files
	f.adjust = func(o *Options) {
		files = old.Gateway(o.Name)
		o.Config.TLS, o.Timing.Watch = files, time.Hour
	}
	g := f.add()
	f.ready()
	d := strangerTo(t, g, old.Gateway("gw-1"))
	d.Self = g.ID() // only members may call
	stays := link.NewClient(d)
	defer stays.CloseIdle()
	ask := func(c *link.Client) error {
		return c.Call(within(t, limit), g.self(), pathWait, waitRequest{Index: 1, Wait: time.Second}, &waitReply{})
	}
	if err := ask(stays); err != nil {
		t.Fatal(err)
	}
	raft, err := d.Dial(t.Context(), g.self(), link.ForRaft)
	if err != nil {
		t.Fatal(err)
	}
	defer raft.Close()
	raft.SetDeadline(time.Now().Add(limit))
	// A renewal under the same authority ends nothing.
	replaceFiles(t, files, issueAgain(old, "gw-1"))
	if err := g.Reload(); err != nil {
		t.Fatal(err)
	}
	if err := ask(stays); err != nil {
		t.Errorf("after a renewal: %v", err)
	}
	replaceFiles(t, files, next.Gateway("gw-1"))
	if err := g.Reload(); err != nil {
		t.Fatal(err)
	}
	var refused *link.CallError
	if err := ask(stays); !errors.As(err, &refused) || !strings.Contains(refused.Message, "not trusted any more") {
		t.Errorf("a call over the connection of before: %v", err)
	}
	if err := ask(stays); err == nil {
		t.Error("a second call was answered")
	}
	if _, err := raft.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the Raft connection of before: %v", err)
	}
	renewed := strangerTo(t, g, next.Gateway("gw-1"))
	renewed.Self = g.ID()
	fresh := link.NewClient(renewed)
	defer fresh.CloseIdle()
	if err := ask(fresh); err != nil {
		t.Errorf("under the present authority: %v", err)
	}
	mustPropose(t, g, block("d"))
}
