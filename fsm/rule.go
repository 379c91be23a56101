package fsm

import "fmt"

// RuleName is the operator's name of a routing rule, with the same characters as a ClusterName.
type RuleName string

// Bounds of the routing rules. Any list within them fits into one command.
const (
	MaxRules        = 1000
	MaxRuleText     = 256 << 10 // bytes of all names and patterns together
	MaxPatternBytes = 256
	MaxRuleRegexps  = 200 // every device may have to be compared with each of them
)

// What a rule does with the devices that it matches.
const (
	RuleCluster  = "cluster"  // they belong to a cluster
	RuleRefuse   = "refuse"   // they are refused
	RuleContinue = "continue" // no later rule applies to them: they stay where they are recorded, and the policy places new ones
)

// Rule is one routing rule. Of all rules that match a device, the first one counts.
type Rule struct {
	Name    RuleName    `cbor:"1,keyasint"`
	Match   RuleMatch   `cbor:"2,keyasint"`
	Action  string      `cbor:"3,keyasint"`
	Cluster ClusterName `cbor:"4,keyasint,omitempty"` // for RuleCluster
	Node    NodeName    `cbor:"5,keyasint,omitempty"` // of Cluster; empty: any
	Version uint64      `cbor:"6,keyasint,omitempty"` // Raft index of the last change; 0 in a command
	// DeviceLimits override those of the cluster, also for devices that an operator has assigned.
	DeviceLimits DeviceLimits `cbor:"7,keyasint,omitzero"`
}

// RuleMatch says which devices a rule matches: those that have all of its values. An empty field matches every device. The texts are patterns; see
// PatternKindOf.
type RuleMatch struct {
	ClientID   string `cbor:"1,keyasint,omitempty"`
	Username   string `cbor:"2,keyasint,omitempty"`
	Key        string `cbor:"3,keyasint,omitempty"` // device key
	CommonName string `cbor:"4,keyasint,omitempty"` // of the client certificate
	ServerName string `cbor:"5,keyasint,omitempty"` // that the device asked for in its TLS handshake (SNI), in lower case
	Listener   string `cbor:"6,keyasint,omitempty"` // name of the listener
	Source     string `cbor:"7,keyasint,omitempty"` // network in CIDR form, or one address
	Protocol   uint8  `cbor:"8,keyasint,omitempty"` // protocol level of the CONNECT: 3, 4 or 5
}

// Rules is the ordered list of routing rules. It is immutable.
type Rules struct {
	Items   []Rule `cbor:"1,keyasint,omitempty"`
	Version uint64 `cbor:"2,keyasint"` // Raft index of the last change of any rule or of their order
}

// Find returns the position of a rule, -1 if there is none of that name.
func (r *Rules) Find(name RuleName) int {
	if r != nil {
		for i := range r.Items {
			if r.Items[i].Name == name {
				return i
			}
		}
	}
	return -1
}

// List returns the rules in their order. A nil list is empty.
func (r *Rules) List() []Rule {
	if r == nil {
		return nil
	}
	return r.Items
}

// ListVersion returns the version of the list, 0 before the first rule was written.
func (r *Rules) ListVersion() uint64 {
	if r == nil {
		return 0
	}
	return r.Version
}

// RulePlace is a position in the list. At most one field is set. The zero value leaves a rule where it is, and puts a new one at the end.
type RulePlace struct {
	Before   RuleName `cbor:"1,keyasint,omitempty"`
	After    RuleName `cbor:"2,keyasint,omitempty"`
	Position uint32   `cbor:"3,keyasint,omitempty"` // from 1; beyond the end means the end
}

// PutRule adds a rule, or replaces or moves the one of its name.
type PutRule struct {
	Rule      Rule      `cbor:"1,keyasint"`
	Place     RulePlace `cbor:"2,keyasint,omitzero"`
	IfVersion *uint64   `cbor:"3,keyasint,omitempty"` // of the rule. nil: any; 0: must not exist; otherwise: must equal
}

// RemoveRule removes a rule.
type RemoveRule struct {
	Name      RuleName `cbor:"1,keyasint"`
	IfVersion *uint64  `cbor:"2,keyasint,omitempty"`
}

// ReplaceRules replaces the whole list. Rules that stay the same keep their version.
type ReplaceRules struct {
	Rules     []Rule  `cbor:"1,keyasint,omitempty"`
	IfVersion *uint64 `cbor:"2,keyasint,omitempty"` // of the list
}

// Kind implements Command.
func (*PutRule) Kind() Kind { return KindPutRule }

// Kind implements Command.
func (*RemoveRule) Kind() Kind { return KindRemoveRule }

// Kind implements Command.
func (*ReplaceRules) Kind() Kind { return KindReplaceRules }

func (c *PutRule) features() Features      { return findRuleFeatures(c.Rule) }
func (*RemoveRule) features() Features     { return FeaturesSecond }
func (c *ReplaceRules) features() Features { return findRuleFeatures(c.Rules...) }

// Validate implements Command.
func (c *PutRule) Validate() error {
	set := 0
	for _, given := range []bool{c.Place.Before != "", c.Place.After != "", c.Place.Position != 0} {
		if given {
			set++
		}
	}
	switch {
	case set > 1:
		return invalid("place", "takes only one of before, after and position")
	case c.Place.Before == c.Rule.Name, c.Place.After == c.Rule.Name:
		return invalid("place", "a rule cannot be before or after itself")
	}
	return c.Rule.validate("rule.")
}

// Validate implements Command.
func (c *RemoveRule) Validate() error { return checkRuleName(c.Name, "rule") }

// Validate implements Command.
func (c *ReplaceRules) Validate() error {
	if err := checkRuleBounds(c.Rules); err != nil {
		return err
	}
	names := make(map[RuleName]struct{}, len(c.Rules))
	for i := range c.Rules {
		prefix := ruleField(i)
		if err := c.Rules[i].validate(prefix); err != nil {
			return err
		}
		if _, twice := names[c.Rules[i].Name]; twice {
			return invalid(prefix+"name", "is the name of an earlier rule too")
		}
		names[c.Rules[i].Name] = struct{}{}
	}
	return nil
}

// ruleField is what the fields of a rule in a list begin with.
func ruleField(i int) string { return fmt.Sprintf("items[%d].", i) }

func checkRuleName(n RuleName, field string) error {
	if !ClusterName(n).Valid() {
		return invalid(field, "must be 1 to 63 of a-z, 0-9 and '-', not '-' at an end")
	}
	return nil
}

// checkRuleBounds keeps the list within what one command and one part of a snapshot can hold.
func checkRuleBounds(rules []Rule) error {
	if len(rules) > MaxRules {
		return invalid("items", "there can be at most %d rules", MaxRules)
	}
	size, regexps := 0, 0
	for i := range rules {
		r := &rules[i]
		m := &r.Match
		size += len(r.Name) + len(r.Cluster) + len(r.Node) + len(m.ClientID) + len(m.Username) + len(m.Key) + len(m.CommonName) + len(m.ServerName) + len(m.Listener) + len(m.Source)
		for _, p := range []string{m.ClientID, m.Username, m.Key, m.CommonName, m.ServerName, m.Listener} {
			if PatternKindOf(p) == PatternRegexp {
				regexps++
			}
		}
	}
	if regexps > MaxRuleRegexps {
		return invalid("items", "all rules together can have at most %d regular expressions", MaxRuleRegexps)
	}
	if size > MaxRuleText {
		return invalid("items", "all rules together can have at most %d bytes of names and patterns", MaxRuleText)
	}
	return nil
}

// validate checks a rule by itself. prefix is what the names of its fields begin with in errors.
func (r *Rule) validate(prefix string) error {
	if err := checkRuleName(r.Name, prefix+"name"); err != nil {
		return err
	}
	switch r.Action {
	case RuleCluster:
		if !r.Cluster.Valid() {
			return invalid(prefix+"cluster", "action %q needs the name of a cluster", RuleCluster)
		}
		if r.Node != "" && !validText(string(r.Node), MaxNameBytes) {
			return invalid(prefix+"node", "is not the name of a node")
		}
	case RuleRefuse, RuleContinue:
		if r.Cluster != "" || r.Node != "" {
			return invalid(prefix+"cluster", "action %q takes no cluster and no node", r.Action)
		}
	default:
		return invalid(prefix+"action", "must be %q, %q or %q", RuleCluster, RuleRefuse, RuleContinue)
	}
	if r.Version != 0 {
		return invalid(prefix+"version", "is given by the tables")
	}
	if err := r.DeviceLimits.validate(prefix); err != nil {
		return err
	}
	return r.Match.validate(prefix + "match.")
}
