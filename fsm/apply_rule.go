package fsm

import "slices"

func (t *Tables) applyPutRule(index uint64, c *PutRule) Result {
	topo := t.topo.Load()
	at := topo.Rules.Find(c.Rule.Name)
	var old Rule
	if at >= 0 {
		old = topo.Rules.Items[at]
	}
	if stale(c.IfVersion, old.Version) {
		return conflict(c.IfVersion, -1)
	}
	if refused := checkRuleTarget(topo, &old, &c.Rule, "rule."); refused != nil {
		return refusal(refused)
	}
	rule := c.Rule
	if rule.Version = old.Version; rule != old {
		rule.Version = index
	}
	rules, to, refused := c.Place.put(topo.Rules.List(), at, rule)
	if refused != nil {
		return refusal(refused)
	}
	if to == at && rule == old {
		return Result{Version: old.Version}
	}
	if err := checkRuleBounds(rules); err != nil {
		return refusal(err)
	}
	t.setRules(index, topo, rules)
	return Result{Version: rule.Version}
}

// Preview returns the list as the command would leave it. ok is false if the tables would refuse the place.
func (c *PutRule) Preview(r *Rules) (rules []Rule, ok bool) {
	rules, _, err := c.Place.put(r.List(), r.Find(c.Rule.Name), c.Rule)
	return rules, err == nil
}

// put returns a new list with the rule in its place. at is where the rule is now, -1 for a new one.
func (p RulePlace) put(rules []Rule, at int, rule Rule) (next []Rule, to int, err error) {
	next = slices.Clone(rules)
	if at >= 0 {
		next = slices.Delete(next, at, at+1)
	}
	if to, err = p.in(next, at); err != nil {
		return nil, 0, err
	}
	return slices.Insert(next, to, rule), to, nil
}

// in returns where a rule goes in a list without it. at is where it was, -1 for a new one.
func (p RulePlace) in(rules []Rule, at int) (int, error) {
	find := func(name RuleName) (int, error) {
		if i := slices.IndexFunc(rules, func(r Rule) bool { return r.Name == name }); i >= 0 {
			return i, nil
		}
		return 0, invalid("place", "no such rule")
	}
	switch {
	case p.Before != "":
		return find(p.Before)
	case p.After != "":
		i, err := find(p.After)
		return i + 1, err
	case p.Position != 0:
		return int(min(p.Position-1, uint32(len(rules)))), nil
	case at >= 0:
		return at, nil
	}
	return len(rules), nil
}

func (t *Tables) applyRemoveRule(index uint64, c *RemoveRule) Result {
	topo := t.topo.Load()
	at := topo.Rules.Find(c.Name)
	switch {
	case at < 0:
		return refusal(NewError(CodeNotFound, "rule", "no such rule"))
	case stale(c.IfVersion, topo.Rules.Items[at].Version):
		return conflict(c.IfVersion, -1)
	}
	t.setRules(index, topo, slices.Delete(slices.Clone(topo.Rules.Items), at, at+1))
	return Result{}
}

func (t *Tables) applyReplaceRules(index uint64, c *ReplaceRules) Result {
	topo := t.topo.Load()
	if res := c.check(topo); res.Code != CodeOK {
		return res
	}
	before := topo.Rules.byName()
	rules := slices.Clone(c.Rules)
	for i := range rules {
		r := &rules[i]
		old := before[r.Name]
		if r.Version = old.Version; *r != old {
			r.Version = index
		}
	}
	if slices.Equal(rules, topo.Rules.List()) {
		return Result{Version: topo.Rules.ListVersion()}
	}
	t.setRules(index, topo, rules)
	return Result{Version: index}
}

// Check says why the tables would refuse the command, nil if they would not.
func (c *ReplaceRules) Check(topo *Topology) error { return c.check(topo).Err() }

func (c *ReplaceRules) check(topo *Topology) Result {
	if stale(c.IfVersion, topo.Rules.ListVersion()) {
		return conflict(c.IfVersion, -1)
	}
	before := topo.Rules.byName()
	for i := range c.Rules {
		old := before[c.Rules[i].Name]
		if refused := checkRuleTarget(topo, &old, &c.Rules[i], ruleField(i)); refused != nil {
			return refusal(refused)
		}
	}
	return Result{}
}

func (r *Rules) byName() map[RuleName]Rule {
	rules := make(map[RuleName]Rule, len(r.List()))
	for _, rule := range r.List() {
		rules[rule.Name] = rule
	}
	return rules
}

// checkRuleTarget refuses a cluster or a node that does not exist. A node that has left since the rule was written is not held against it.
func checkRuleTarget(topo *Topology, old, r *Rule, prefix string) error {
	if r.Action != RuleCluster {
		return nil
	}
	c := topo.Cluster(r.Cluster)
	if c == nil {
		return invalid(prefix+"cluster", "no such cluster")
	}
	if _, ok := c.NodeByName(r.Node); r.Node != "" && !ok && (old.Cluster != r.Cluster || old.Node != r.Node) {
		return invalid(prefix+"node", "no such node in this cluster")
	}
	return nil
}

func (t *Tables) setRules(index uint64, topo *Topology, rules []Rule) {
	next := topo.edit(index)
	next.Rules = &Rules{Items: rules, Version: index}
	next.indexRules()
	t.topo.Store(next)
}

// ruleOf returns the first rule that names a cluster, nil if there is none.
func (t *Topology) ruleOf(c ClusterName) *Rule {
	for i := range t.Rules.List() {
		if r := &t.Rules.Items[i]; r.Cluster == c {
			return r
		}
	}
	return nil
}
