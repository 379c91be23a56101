package proxy

import (
	"strings"
	"testing"
)

// TestWithMovableTLS repeats tests of TLS behaviour with the record layer of package tlsrecord.
func TestWithMovableTLS(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"ClientAuth":                   TestClientAuth,
		"RevokedIsCounted":             TestRevokedIsCounted,
		"ReloadKeepsSessions":          TestReloadKeepsSessions,
		"OldAndSmallDevices":           TestOldAndSmallDevices,
		"UpstreamTLS":                  TestUpstreamTLS,
		"EveryKindAndVersion":          TestEveryKindAndVersion,
		"BrokerEndsTheStream":          TestBrokerEndsTheStream,
		"ProxyHeaderInFrontOfEachKind": TestProxyHeaderInFrontOfEachKind,
		"WebSocketFraming":             TestWebSocketFraming,
		"MuchBehindConnect":            TestMuchBehindConnect,
		"EndBehindConnect":             TestEndBehindConnect,
		"RefusedOverEachKind":          TestRefusedOverEachKind,
		"OrderedCloses":                TestOrderedCloses,
	} {
		t.Run(name, test)
	}
}

func usesMovableTLS(t testing.TB) bool { return strings.HasPrefix(t.Name(), "TestWithMovableTLS/") }
