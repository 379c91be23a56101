package route

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// SessionFacts is what a gateway still knows about the CONNECT of a session.
type SessionFacts struct {
	Key      fsm.DeviceKey
	ClientID string
	Username string // empty: it has none, or the gateway has forgotten it
	Listener string
	Source   netip.Addr
	Protocol uint8
	Tenant   fsm.Tenant
}

// SessionForecaster says which rule a connected device would meet if it connected again, even if the rule is newer than
// the session. A session has user name, common name and server name only in its fingerprint. The forecaster recovers
// them by testing likely values and those that the rules spell out.
type SessionForecaster struct {
	topo  *fsm.Topology
	id    *Identity
	rules *Rules
	exact [textFacts][]string
}

// NewSessionForecaster compiles the rules of a topology.
func NewSessionForecaster(topo *fsm.Topology) *SessionForecaster {
	f := &SessionForecaster{topo: topo}
	f.id, _ = ParseIdentity(topo.Settings.Identity) // without one, the key tells nothing
	f.rules, _ = CompileRules(topo.Rules)
	for i := range f.rules.rules {
		for _, p := range f.rules.rules[i].patterns {
			if p.kind == fsm.PatternExact {
				f.exact[p.what] = append(f.exact[p.what], p.begin)
			}
		}
	}
	return f
}

// FindRule returns the first rule that matches, or "". A rule on a value that cannot be recovered counts only if it
// matched when the session began.
func (f *SessionForecaster) FindRule(s *SessionFacts) fsm.RuleName {
	facts, _ := recordFacts(f.id, s.Key)
	facts.source, facts.protocol = s.Source.Unmap(), mqtt.Version(s.Protocol)
	facts.set(factClientID, s.ClientID, true)
	facts.set(factListener, s.Listener, true)
	facts.unknown &= 1<<factUsername | 1<<factCommonName | 1<<factServerName
	f.recoverNames(&facts, s)
	f.recoverServerName(&facts, s)
	first := f.rules.match(&facts)
	if r := f.topo.RuleOf(s.Tenant); r != nil && facts.unknown != 0 {
		at := f.rules.of.Find(r.Name)
		if _, _, unknown := f.rules.rules[at].judge(&facts); unknown && (first == noRule || at < first) {
			return r.Name
		}
	}
	if first == noRule {
		return ""
	}
	return f.rules.of.Items[first].Name
}

func (f *SessionForecaster) recoverNames(facts *Facts, s *SessionFacts) {
	var guess fsm.TenantFacts
	if s.ClientID != string(s.Key) { // as in FindTenant
		guess.ClientID = s.ClientID
	}
	fits := func(username, commonName string) bool {
		guess.Username, guess.HasUsername, guess.CommonName = username, username != "", commonName
		names := f.id.cutNames(guess, string(s.Key))
		return names.Tenant(f.topo.Settings.Secret).SameNames(s.Tenant)
	}
	username, commonName := cmp.Or(facts.texts[factUsername], s.Username), facts.texts[factCommonName]
	if fits(username, commonName) || fits(username, s.ClientID) || fits(username, username) ||
		slices.ContainsFunc(f.exact[factCommonName], func(name string) bool { return fits(username, name) }) ||
		username == "" && slices.ContainsFunc(f.exact[factUsername], func(name string) bool { return fits(name, commonName) }) {
		facts.set(factUsername, guess.Username, guess.HasUsername)
		facts.set(factCommonName, guess.CommonName, guess.CommonName != "")
		facts.unknown &^= 1<<factUsername | 1<<factCommonName
	} else if username != "" { // it is the common name that is not known
		facts.set(factUsername, username, true)
		facts.unknown &^= 1 << factUsername
	}
}

func (f *SessionForecaster) recoverServerName(facts *Facts, s *SessionFacts) {
	guess := fsm.TenantFacts{Listener: s.Listener, Protocol: s.Protocol}
	fits := func(name string) bool {
		guess.ServerName = name
		return guess.Tenant(f.topo.Settings.Secret).SameEndpoint(s.Tenant)
	}
	if fits("") || slices.ContainsFunc(f.exact[factServerName], fits) {
		facts.set(factServerName, guess.ServerName, guess.ServerName != "")
		facts.unknown &^= 1 << factServerName
	}
}
