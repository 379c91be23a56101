package route

import (
	"net/netip"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestRuleOfASession(t *testing.T) {
	connect := fsm.TenantFacts{
		Listener: "tls", ServerName: "acme.test", Protocol: 4, Username: "acme", HasUsername: true, CommonName: "pump.acme",
		Source: netip.MustParseAddr("10.1.2.3"),
	}
	for _, c := range []struct {
		match         fsm.RuleMatch
		matched, want fsm.RuleName // when the session began, and now
	}{
		{fsm.RuleMatch{Username: "ac*"}, "", "r"},
		{fsm.RuleMatch{Listener: "tls", Source: "10.0.0.0/8", Protocol: 4}, "", "r"},
		{fsm.RuleMatch{ServerName: "acme.test", CommonName: "pump.acme"}, "", "r"},
		{fsm.RuleMatch{ServerName: "*.test"}, "r", "r"},
		{fsm.RuleMatch{ServerName: "other.test"}, "", ""},
		{fsm.RuleMatch{Username: "other"}, "r", ""},
	} {
		w := tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted})
		w.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "r", Match: c.match, Action: fsm.RuleRefuse}})
		connect.Rule = c.matched
		got := NewSessionForecaster(w.Topology()).FindRule(&SessionFacts{
			Key: "pump", ClientID: "pump", Username: "acme", Listener: "tls", Source: connect.Source, Protocol: 4,
			Tenant: connect.Tenant(w.Topology().Settings.Secret),
		})
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
