package fsm

import (
	"encoding/binary"
	"net/netip"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Tenant is a fingerprint of what routing rules can match in a connection. Two customers may use the same device key.
// Their fingerprints show whether today's rules tell them apart, also if a rule is newer than a record or a session.
// The zero value is unknown: records from before [FeaturesFourth] have it.
//
// The bytes are stored, and every gateway must compute the same ones.
type Tenant [tenantBytes]byte

// Where the parts of a Tenant begin.
const (
	tenantEndpoint = 0  // hash of listener, server name and protocol; the first byte has the flags below
	tenantNames    = 3  // hash of client identifier, user name and common name
	tenantSource   = 6  // an IPv4 address, or the hash of an IPv6 address
	tenantRule     = 10 // hash of the name of the rule that matched, 0 for none
	tenantBytes    = 14

	tenantKnown   = 0b001
	tenantIPv4    = 0b010
	tenantKeyRule = 0b100 // the rule asked only for the device key, so it told no tenants apart
)

// TenantFacts are the values behind a Tenant.
type TenantFacts struct {
	Listener, ServerName           string
	Protocol                       uint8
	ClientID, Username, CommonName string
	HasUsername                    bool // a rule tells an empty user name from none
	Source                         netip.Addr
	Rule                           RuleName // the first rule that matches; empty: none
	KeyRule                        bool     // see [RuleMatch.AsksOnlyForKey]
}

// Tenant returns the fingerprint. secret is that of the settings, so that devices cannot choose names that collide.
func (f *TenantFacts) Tenant(secret []byte) (t Tenant) {
	seed := xxhash.Sum64(secret)
	namesSeed := seed
	if f.HasUsername {
		namesSeed++
	}
	// Each of these writes four bytes, and the next part overwrites the last one.
	binary.BigEndian.PutUint32(t[tenantEndpoint:], hashTexts(seed+uint64(f.Protocol), f.Listener, f.ServerName))
	binary.BigEndian.PutUint32(t[tenantNames:], hashTexts(namesSeed, f.ClientID, f.Username, f.CommonName))
	t[0] = t[0]&^(tenantIPv4|tenantKeyRule) | tenantKnown
	if f.KeyRule {
		t[0] |= tenantKeyRule
	}
	if address := f.Source.As16(); f.Source.Is4() {
		t[0] |= tenantIPv4
		copy(t[tenantSource:], address[12:])
	} else {
		binary.BigEndian.PutUint32(t[tenantSource:], hashTexts(seed, string(address[:])))
	}
	if f.Rule != "" {
		binary.BigEndian.PutUint32(t[tenantRule:], hashRuleName(f.Rule))
	}
	return t
}

func hashTexts(h uint64, texts ...string) uint32 {
	for _, text := range texts {
		var b [16]byte
		binary.BigEndian.PutUint64(b[:], h)
		binary.BigEndian.PutUint64(b[8:], xxhash.Sum64String(text))
		h = xxhash.Sum64(b[:])
	}
	return uint32(h)
}

func hashRuleName(name RuleName) uint32 { return max(1, uint32(xxhash.Sum64String(string(name)))) }

// Known reports whether t describes a connection.
func (t Tenant) Known() bool { return t[0]&tenantKnown != 0 }

// SameNames reports whether two connections probably had the same client identifier, user name and common name.
func (t Tenant) SameNames(other Tenant) bool {
	return t.Known() && other.Known() && t.names() == other.names()
}

// SameEndpoint reports whether two connections probably had the same listener, server name and protocol.
func (t Tenant) SameEndpoint(other Tenant) bool { return t.Known() && t.endpoint() == other.endpoint() }

// RuleHash identifies the rule that matched the connection. It is 0 if none did.
func (t Tenant) RuleHash() uint32 { return binary.BigEndian.Uint32(t[tenantRule:]) }

func (t Tenant) endpoint() [3]byte { return [3]byte{t[0] &^ (tenantIPv4 | tenantKeyRule), t[1], t[2]} }
func (t Tenant) names() [3]byte    { return [3]byte(t[tenantNames:]) }
func (t Tenant) source() [4]byte   { return [4]byte(t[tenantSource:]) }

// hadTenantRule reports whether a rule matched that may have told tenants apart.
func (t Tenant) hadTenantRule() bool { return t.RuleHash() != 0 && t[0]&tenantKeyRule == 0 }

// Updates reports whether t should replace the fingerprint in its device's record: that one is unknown, or another rule
// matches the same connection by now. A new address or user name alone is not worth a write.
func (t Tenant) Updates(old Tenant) bool {
	otherRule := t.RuleHash() != 0 && t.RuleHash() != old.RuleHash() // a rule that was removed may come back
	return !old.Known() || otherRule && t.endpoint() == old.endpoint() && t.names() == old.names()
}

// RuleOf returns the rule that matched a tenant's connection. It is nil if none did, or if the rule is gone.
func (t *Topology) RuleOf(tenant Tenant) *Rule {
	if i, ok := t.ruleByHash[tenant.RuleHash()]; ok {
		return &t.Rules.Items[i]
	}
	return nil
}

func (t *Topology) indexRules() {
	t.ruleByHash = make(map[uint32]int, len(t.Rules.Items))
	for i := range t.Rules.Items {
		t.ruleByHash[hashRuleName(t.Rules.Items[i].Name)] = i
	}
}

// Separates reports whether today's rules tell two connections with one device key apart: their rules have different
// targets, and the connections differ in something that these rules ask for.
func (t *Topology) Separates(a, b Tenant) bool {
	if a.RuleHash() == b.RuleHash() || !a.Known() || !b.Known() {
		return false
	}
	ruleA, ruleB := t.RuleOf(a), t.RuleOf(b)
	if ruleA == nil && a.hadTenantRule() || ruleB == nil && b.hadTenantRule() {
		for i := range t.Rules.List() { // any rule may be the missing one under a new name
			if t.differ(&t.Rules.Items[i], a, b) {
				return true
			}
		}
		return false
	}
	return targetOf(ruleA) != targetOf(ruleB) && (t.differ(ruleA, a, b) || t.differ(ruleB, a, b))
}

// ruleTarget is what a rule does with a device. The zero value leaves the device to its record or to the policy.
type ruleTarget struct {
	action  string
	cluster ClusterName
	node    NodeName
}

func targetOf(r *Rule) ruleTarget {
	if r == nil || r.Action == RuleContinue {
		return ruleTarget{}
	}
	return ruleTarget{r.Action, r.Cluster, r.Node}
}

// differ reports whether two connections with one device key differ in something that a rule asks for. r may be nil.
func (t *Topology) differ(r *Rule, a, b Tenant) bool {
	switch {
	case r == nil:
		return false
	case a.endpoint() != b.endpoint() && r.Match.asksForEndpoint(),
		a.names() != b.names() && r.Match.asksForNames(t.Settings.Identity):
		return true
	case r.Match.Source == "" || a.source() == b.source():
		return false
	}
	network, err := ParseNetwork(r.Match.Source)
	if err != nil || !network.Addr().Is4() {
		return a[0]&b[0]&tenantIPv4 == 0 // a hash cannot show that two IPv6 addresses share the network
	}
	return network.Contains(a.IPv4()) != network.Contains(b.IPv4())
}

// IPv4 returns the address of the connection. It is not valid for any other kind of address.
func (t Tenant) IPv4() netip.Addr {
	if t[0]&tenantIPv4 == 0 {
		return netip.Addr{}
	}
	return netip.AddrFrom4(t.source())
}

// AsksOnlyForKey reports whether a rule treats all connections with one device key alike under an identity template.
func (m *RuleMatch) AsksOnlyForKey(identity string) bool {
	return !m.asksForEndpoint() && !m.asksForNames(identity) && m.Source == ""
}

func (m *RuleMatch) asksForEndpoint() bool {
	return m.Listener != "" || m.ServerName != "" || m.Protocol != 0
}

// asksForNames reports whether a rule asks for a name that the identity template does not put into the device key,
// whole or in part.
func (m *RuleMatch) asksForNames(identity string) bool {
	return m.ClientID != "" && !strings.Contains(identity, "{client_id") ||
		m.Username != "" && !strings.Contains(identity, "{username") ||
		m.CommonName != "" && !strings.Contains(identity, "{certificate_cn")
}
