package node

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// A backup whose identity template the API would refuse would leave a gateway without any key for its devices: it is not restored, nor said to be fit for it.
func TestRestoreRefusesAnIdentityThatIsNone(t *testing.T) {
	defer leavesNothing(t)()
	n := newNode(t, testConfig(t))
	if err := n.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	waitReady(t, n)
	ctx, cancel := context.WithTimeout(t.Context(), testLimit)
	defer cancel()
	set := func(template string) {
		t.Helper()
		until(t, ctx, "the template "+template, func() error { // no proposal looks at more than its letters; the API does
			_, err := n.peer.Propose(ctx, &fsm.PutSettings{Identity: &template, Force: true})
			return err
		})
	}
	door := snapshots{n.peer, n.assessor}
	save := func() []byte {
		t.Helper()
		var b bytes.Buffer
		if err := door.Save(ctx, &b); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	set("{nobody_knows}")
	bad := save()
	set("{username}")
	good := save()
	set("{client_id}")
	for _, dry := range []bool{true, false} {
		if _, err := door.Restore(ctx, bytes.NewReader(bad), client.RestoreOptions{DryRun: dry}, nil); fsm.CodeOf(err) != fsm.CodeInvalid || !strings.Contains(err.Error(), "identity") {
			t.Errorf("dry run %t: %v", dry, err)
		}
	}
	if have := n.tables.Topology().Settings.Identity; have != "{client_id}" {
		t.Errorf("the template is %q", have)
	}
	until(t, ctx, "a restore of the other one", func() error {
		_, err := door.Restore(ctx, bytes.NewReader(good), client.RestoreOptions{}, nil)
		return err
	})
	if have := n.tables.Topology().Settings.Identity; have != "{username}" {
		t.Errorf("the template is %q", have)
	}
	if err := n.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// until tries again what a busy machine may keep from happening at once.
func until(t *testing.T, ctx context.Context, what string, try func() error) {
	t.Helper()
	for {
		err := try()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatal(fmt.Errorf("%s: %w", what, err))
		case <-time.After(10 * time.Millisecond):
		}
	}
}
