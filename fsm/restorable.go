package fsm

import (
	"errors"
	"fmt"
	"slices"
)

// restorable reports why the settings and broker clusters of a backup must not come into force. They never went through a proposal here, so each is put
// into the commands that would write it, and those are judged as proposals are: by Encode, and by the feature level in force. identity judges an identity
// template, which these tables do not understand; nil judges none.
//
// It is for backups alone. What Raft restores was applied, perhaps by a release with other bounds, and is never refused for it.
func (t *Topology) restorable(inForce Features, identity func(string) error) error {
	s := t.Settings
	// Init accepts only what a new cluster may begin with. So it gets the values that never change, and PutSettings all others.
	seed := Settings{ClusterID: s.ClusterID, Secret: s.Secret, Identity: s.Identity, Unknown: Policy{Kind: PolicyRefuse}}
	settings := &PutSettings{Identity: &s.Identity, Unknown: &s.Unknown, Closing: &ClosingChange{PerSecond: &s.Closing.PerSecond}}
	if e := s.Expiry; e != (ExpirySettings{}) {
		settings.Expiry = &ExpiryChange{Days: &e.Days, Never: &e.Never, PerDay: &e.PerDay}
	}
	if r := s.Rebalance; !r.IsZero() {
		settings.Rebalance = &RebalanceChange{MaxReturns: &r.MaxReturns, Exclude: r.Exclude} // the fields with bounds
	}
	if len(s.DeviceTopics) > 0 || s.OtherTopics != (OtherTopics{}) {
		settings.DeviceTopics, settings.OtherTopics = &DeviceTopicsChange{Templates: s.DeviceTopics}, &s.OtherTopics
	}
	if err := proposable(inForce, "settings", &Init{Settings: seed}, settings); err != nil {
		return err
	}
	if identity != nil && identity(s.Identity) != nil { // whose text may repeat it
		return NewError(CodeInvalid, "", "settings of the backup: identity: is not an identity template")
	}
	if t.Day != 0 {
		if err := proposable(inForce, "day", &AdvanceDay{From: t.Day - 1}); err != nil {
			return err
		}
	}
	for i, c := range t.Clusters {
		what := fmt.Sprintf("broker cluster %d of %d", i+1, len(t.Clusters))
		if c.Name.Valid() {
			what = fmt.Sprintf("broker cluster %q", c.Name)
		}
		nodes := &UpdateNodes{Cluster: c.Name, Upsert: make([]NodeChange, len(c.Nodes))}
		names := make(map[NodeName]struct{}, len(c.Nodes))
		for j, n := range c.Nodes {
			nodes.Upsert[j] = NodeChange{Name: n.Name, Address: n.Address, State: n.State}
			names[n.Name] = struct{}{}
		}
		commands := []Command{&PutCluster{Name: c.Name, Spec: c.Spec}, nodes, &NoteDiscovery{Cluster: c.Name, Trouble: c.Trouble}}
		if c.HasKeyless() {
			commands = append(commands, &NoteKeyless{})
		}
		if len(c.Former) > 0 {
			gone := &UpdateNodes{Cluster: c.Name, Remember: true}
			for _, n := range c.Former {
				gone.Remove = append(gone.Remove, n.Name)
			}
			commands = append(commands, gone)
		}
		if err := proposable(inForce, what, commands...); err != nil {
			return err
		}
		if len(names) != len(c.Nodes) { // UpdateNodes would have made one of them
			return NewError(CodeInvalid, "", "%s of the backup: two nodes have one name", what)
		}
	}
	for _, a := range t.Applications {
		if err := proposable(inForce, "an application", a.split()...); err != nil {
			return err
		}
	}
	if err := t.restorableSharedTopics(inForce); err != nil {
		return err
	}
	return t.restorableRules(inForce)
}

func (t *Topology) restorableRules(inForce Features) error {
	if t.Rules == nil {
		return nil
	}
	rules := slices.Clone(t.Rules.Items)
	for i := range rules {
		rules[i].Version = 0
		if r := &rules[i]; r.Cluster != "" && t.Cluster(r.Cluster) == nil {
			return NewError(CodeInvalid, "", "routing rules of the backup: %scluster: no such cluster", ruleField(i))
		}
	}
	return proposable(inForce, "routing rules", &ReplaceRules{Rules: rules})
}

// proposable reports why commands could not be proposed. what says what they are about.
func proposable(inForce Features, what string, commands ...Command) error {
	for _, c := range commands {
		var refused *Error
		switch _, err := Encode(c); {
		case errors.As(err, &refused) && refused.Field != "":
			return NewError(refused.Code, "", "%s of the backup: %s: %s", what, refused.Field, refused.Message)
		case err != nil:
			return NewError(CodeInvalid, "", "%s of the backup: %v", what, err)
		case FeaturesOf(c) > inForce:
			return NewError(CodeUnsupported, "", "%s of the backup is of feature level %d, this installation is at %d: upgrade every gateway first", what, FeaturesOf(c), inForce)
		}
	}
	return nil
}
