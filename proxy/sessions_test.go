package proxy

import (
	"net/netip"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

func TestSessionInfo(t *testing.T) {
	g := &Gateway{sessions: session.NewTable(nil), cfg: Config{Listeners: []ListenerConfig{{Name: "mqtt"}, {Name: "ws"}}}}
	remote, since := netip.MustParseAddrPort("192.0.2.1:4711"), time.Unix(5, 0)
	s := g.sessions.Adopt(session.Info{
		Key: "user/dev", ClientID: "dev", Place: Place{Cluster: 3, Node: 4}, Listener: 1, Remote: remote, Since: since, Version: 5, Begun: 7,
	}, relay.Pair{})
	want := SessionInfo{
		ID: s.ID, Key: "user/dev", ClientID: "dev", Cluster: 3, Node: 4, Listener: "ws", Remote: remote, Since: since, Version: 5, Begun: 7,
	}
	if got, _ := g.ListSessions(SessionFilter{}, 0, 9); len(got) != 1 || got[0] != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}
