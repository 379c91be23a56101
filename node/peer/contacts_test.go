package peer

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/credentials/testca"
)

func TestSuccessorMustKeepContact(t *testing.T) {
	t.Parallel()
	ca, keys, otherKeys := testca.New(t), filepath.Join(t.TempDir(), "keys"), filepath.Join(t.TempDir(), "keys")
	writeKeys(t, keys, gossipKey(1))
	writeKeys(t, otherKeys, gossipKey(2))
	f := newFleet(t, 1)
	f.adjust = func(o *Options) {
		o.Config.TLS, o.Config.GossipKeysFile, o.Timing.Handshake = ca.Gateway(o.Name), keys, limit
	}
	other := f.add()
	f.ready()
	g := f.add()
	f.ready()
	g.stop()
	old := openResumable(t, g, fsm.LatestFeatures, nil)
	var contacts []Contact
	eventually(t, "contact", func() error {
		if contacts = old.FindContacts(t.Context()); !old.Ready() || len(contacts) != 1 || !contacts[0].Gossip {
			return fmt.Errorf("%+v", contacts)
		}
		return nil
	})
	standing, good := suspendPeer(t, old), g.opts
	host, _, _ := net.SplitHostPort(good.Config.GossipAddress)
	for name, tc := range map[string]struct {
		spoil func(*Options)
		want  string
	}{
		"other CA":     {func(o *Options) { o.Config.TLS = testca.New(t).Gateway(o.Name) }, "call gw-1"},
		"no TLS":       {func(o *Options) { o.Config.TLS = credentials.Files{} }, "call gw-1"},
		"other name":   {func(o *Options) { o.Name, o.Config.TLS = "gw-9", ca.Gateway("gw-9") }, "call gw-1"},
		"other key":    {func(o *Options) { o.Config.GossipKeysFile = otherKeys }, "gossip with gw-1"},
		"gossip_allow": {func(o *Options) { o.Config.GossipAllow = []string{host + "/32"} }, "gossip with gw-1"},
	} {
		tc.spoil(&g.opts)
		next := openResumable(t, g, fsm.LatestFeatures, standing)
		if err := next.CheckContacts(t.Context(), contacts); !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%s: %v, want %s", name, err, tc.want)
		}
		suspendPeer(t, next)
		g.opts = good
	}

	next := openResumable(t, g, fsm.LatestFeatures, standing)
	if err := next.CheckContacts(t.Context(), contacts); err != nil {
		t.Errorf("same configuration: %v", err)
	}
	other.stop()
	if err := next.CheckContacts(t.Context(), contacts); err != nil {
		t.Errorf("the other gateway has stopped: %v", err)
	}
	if found := next.FindContacts(t.Context()); len(found) > 0 {
		t.Errorf("contacts without another gateway: %+v", found)
	}
	silent, err := net.Listen("tcp", other.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	if err := next.CheckContacts(ctx, contacts); err != nil {
		t.Errorf("the other gateway is in an upgrade: %v", err)
	}
}
