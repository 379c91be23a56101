package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// The removed gateway uses connections and a stream that it opened as a member.
func TestRemovedIsRefused(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.adjust = func(o *Options) {
		patient(o)
		o.Calls = map[string]Call{"echo": func(_ context.Context, b []byte) ([]byte, error) { return b, nil }}
		o.Streams = map[string]StreamHandler{"echo": func(_ fsm.GatewayID, c net.Conn) { _, _ = io.Copy(c, c) }}
	}
	for range 3 {
		f.add()
	}
	f.ready()
	f.wholeRoster()
	ctx := within(t, 4*limit)
	out := f.except(leader(t, f.all...))[0]
	rest := f.except(out)
	stream, err := out.OpenStream(ctx, rest[0].ID(), "echo")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	echo := func() error {
		_, _ = io.WriteString(stream, "!")
		_, err := stream.Read(make([]byte, 1))
		return err
	}
	if _, err := out.Ask(ctx, rest[0].ID(), "echo", nil); err != nil || echo() != nil {
		t.Fatalf("a member is refused: %v", err)
	}
	mustRemove(t, rest[0], out.ID(), true)
	gone(t, out.ID(), rest...)
	if echo() == nil {
		t.Error("the open stream still works")
	}
	for _, g := range rest {
		eventually(t, "the refusal names the removal", func() error {
			_, err := out.link.Ask(ctx, g.self(), "echo", nil)
			if err == nil {
				t.Fatal("a named call was answered")
			} else if errors.Is(err, fsm.ErrRemoved) {
				return nil
			}
			return err
		})
		paths := []string{pathPropose, pathBarrier, pathRemove, pathRemoved, pathWait, pathChecksum, pathJoin}
		for _, path := range paths {
			call := out.link.Call
			if path == pathJoin { // for another gateway
				call = out.link.Forward
			}
			var refused *link.CallError
			err := call(ctx, g.self(), path, struct{}{}, &struct{}{})
			if !errors.Is(err, fsm.ErrRemoved) || !errors.As(err, &refused) || refused.Code != fsm.CodeNoLeader {
				t.Errorf("%s: %v", path, err)
			}
		}
		if _, err := out.link.OpenStream(ctx, g.self(), "echo"); err == nil {
			t.Error("a new stream was opened")
		}
	}
}
