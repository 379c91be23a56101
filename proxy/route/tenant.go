package route

import "github.com/turnout-mqtt/turnout/fsm"

// FindTenant returns the fingerprint of a connection, and narrows req.Device to what the record says about its tenant.
// Call it before anything else reads the request, which needs its Facts. It does not allocate.
func (v *View) FindTenant(req *Request) fsm.Tenant {
	f := req.Facts
	facts := fsm.TenantFacts{
		Listener: f.texts[factListener], ServerName: f.texts[factServerName], Protocol: uint8(f.protocol), Source: f.source,
		Username: f.texts[factUsername], HasUsername: f.has(factUsername), CommonName: f.texts[factCommonName],
	}
	if f.texts[factClientID] != f.texts[factKey] { // equal fingerprints compress better
		facts.ClientID = f.texts[factClientID]
	}
	if req.rule, req.matched = v.matchRule(req), true; req.rule != noRule {
		rule := &v.rules.of.Items[req.rule]
		facts.Rule, facts.KeyRule = rule.Name, rule.Match.AsksOnlyForKey(v.Topology.Settings.Identity)
	}
	facts = v.Identity.cutNames(facts, f.texts[factKey])
	tenant := facts.Tenant(v.Topology.Settings.Secret)
	if req.Found && !v.rulesWait() && !v.mayMatchRule(f, req.Device.Tenant) {
		req.otherTenant, req.recordFull = v.Topology.Narrow(&req.Device, tenant)
		req.claims = v.Topology.Features >= fsm.FeaturesFourth && !fixed(&req.Device) && tenant.Updates(req.Device.Tenant)
	}
	return tenant
}

// matchRule returns the position of the first rule that matches a request, or noRule.
func (v *View) matchRule(req *Request) int {
	switch {
	case req.matched:
		return req.rule
	case v.rules == nil || req.Facts == nil:
		return noRule
	}
	return v.rules.match(req.Facts)
}

// mayMatchRule reports whether an explanation lacks the facts to rule out the tenant of a record. It is then about the
// recorded device.
func (v *View) mayMatchRule(f *Facts, recorded fsm.Tenant) bool {
	if f.unknown == 0 {
		return false
	}
	r := v.Topology.RuleOf(recorded)
	if r == nil {
		return v.rules == nil || v.rules.match(f) == noRule
	}
	_, _, unknown := v.rules.rules[v.rules.of.Find(r.Name)].judge(f)
	return unknown
}

// Claims reports whether a success at node n is to write the connection's fingerprint into a binding that stays.
func (d *Decision) Claims(n *fsm.Node) bool { return d.claim == n.ID }
