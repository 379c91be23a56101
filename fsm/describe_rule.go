package fsm

import "strings"

func (c *PutRule) describe(before, after *Topology) Change {
	if before == after {
		return Change{}
	}
	was, is := before.Rules.Find(c.Rule.Name), after.Rules.Find(c.Rule.Name)
	var old Rule
	out := Change{Operation: "add rule", Name: string(c.Rule.Name)}
	if was >= 0 {
		old = before.Rules.Items[was]
		out.Operation = "set rule"
	}
	var d differ
	d.rule(&old, &after.Rules.Items[is])
	if was >= 0 && len(d.values) == 0 {
		out.Operation = "move rule"
	}
	d.add("position", numberText(uint32(was+1)), numberText(uint32(is+1)))
	d.fill(&out)
	return out
}

func (c *RemoveRule) describe(before, after *Topology) Change {
	if before == after {
		return Change{}
	}
	was := before.Rules.Find(c.Name)
	out := Change{Operation: "remove rule", Name: string(c.Name)}
	var d differ
	d.rule(&before.Rules.Items[was], &Rule{})
	d.add("position", numberText(uint32(was+1)), "")
	d.fill(&out)
	return out
}

// describe has a value for each rule that was added, removed or changed, and one for the order.
func (c *ReplaceRules) describe(before, after *Topology) Change {
	if before == after {
		return Change{}
	}
	var d differ
	var was, is []string
	for _, r := range before.Rules.List() {
		was = append(was, string(r.Name))
		if after.Rules.Find(r.Name) < 0 {
			d.add("rules."+string(r.Name), r.text(), "")
		}
	}
	at := make(map[RuleName]*Rule, len(was))
	for i := range before.Rules.List() {
		at[before.Rules.Items[i].Name] = &before.Rules.Items[i]
	}
	for i := range after.Rules.Items {
		r, old := &after.Rules.Items[i], ""
		is = append(is, string(r.Name))
		if o := at[r.Name]; o != nil {
			old = o.text()
		}
		d.add("rules."+string(r.Name), old, r.text())
	}
	d.add("order", strings.Join(was, " "), strings.Join(is, " "))
	out := Change{Operation: "replace rules"}
	d.fill(&out)
	return out
}

// rule compares two rules.
func (d *differ) rule(old, now *Rule) {
	d.add("action", old.Action, now.Action)
	d.add("cluster", string(old.Cluster), string(now.Cluster))
	d.add("node", string(old.Node), string(now.Node))
	was, is := &old.Match, &now.Match
	d.add("match.client_id", was.ClientID, is.ClientID)
	d.add("match.username", was.Username, is.Username)
	d.add("match.key", was.Key, is.Key)
	d.add("match.certificate_cn", was.CommonName, is.CommonName)
	d.add("match.server_name", was.ServerName, is.ServerName)
	d.add("match.listener", was.Listener, is.Listener)
	d.add("match.source", was.Source, is.Source)
	d.add("match.protocol", protocolText(was.Protocol), protocolText(is.Protocol))
	d.compareLimits(old.DeviceLimits, now.DeviceLimits)
}

// protocolText names a protocol level as the API does.
func protocolText(level uint8) string {
	return map[uint8]string{3: "3.1", 4: "3.1.1", 5: "5.0"}[level]
}

// text writes what a rule says in one line.
func (r *Rule) text() string {
	var d differ
	d.rule(&Rule{}, r)
	parts := make([]string, len(d.values))
	for i, v := range d.values {
		parts[i] = v.Name + "=" + v.New
	}
	return strings.Join(parts, " ")
}
