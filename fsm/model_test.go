package fsm

import (
	"maps"
	"slices"
)

// model is what the tables should hold, kept in plain maps and slices: the words of the commands, carried out as simply as can be. Topology is kept as
// far as devices depend on it.
type model struct {
	rows     map[DeviceKey]Device
	clusters map[ClusterName]modelCluster

	lastCluster ClusterID
	lastNode    NodeID
	settings    uint64 // version
	unknown     ClusterName
	expiry      ExpirySettings
	level       Features
	day         Day
	expired     int // on day

	rules        []Rule
	rulesVersion uint64

	moves []Move // by number
	// trails has the last four moves of each device, with 0 for a revert.
	trails map[DeviceKey][]MoveID
}

type modelCluster struct {
	id      ClusterID
	most    int
	version uint64
	members uint64 // version of nodes
	nodes   []Node // in the order of their ids
}

// clone returns a model of its own.
func (m *model) clone() *model {
	c := *m
	c.rows, c.clusters, c.moves = maps.Clone(m.rows), maps.Clone(m.clusters), slices.Clone(m.moves)
	c.trails = maps.Clone(m.trails)
	for name, cluster := range c.clusters {
		cluster.nodes = slices.Clone(cluster.nodes)
		c.clusters[name] = cluster
	}
	return &c
}

func (m *model) byID(id ClusterID) (modelCluster, bool) {
	for _, c := range m.clusters {
		if c.id == id {
			return c, true
		}
	}
	return modelCluster{}, false
}

func (c modelCluster) node(is func(Node) bool) (Node, bool) {
	for _, n := range c.nodes {
		if is(n) {
			return n, true
		}
	}
	return Node{}, false
}

func (m *model) in(id ClusterID) (n int) {
	for _, d := range m.rows {
		if d.Cluster == id {
			n++
		}
	}
	return n
}

// due reports whether a device's binding has to expire.
func (m *model) due(d Device) bool {
	days := m.expiry.Days
	if days == 0 {
		days = DefaultExpireDays
	}
	unseen := (int(m.day) - int(d.Seen) + 1<<16) % (1 << 16)
	moved := d.Moved.Stage > StageListed && d.disposable() // and it may not have connected since
	return !m.expiry.Never && (d.Binding != 0 || moved) && unseen > int(days)
}

// disposable reports whether a record says only where the device was led.
func (d *Device) disposable() bool { return d.Origin == OriginPlaced && d.Pin == 0 && !d.Blocked }

// room is how many bindings may expire yet on this day.
func (m *model) room() int {
	most := int(m.expiry.PerDay)
	if most == 0 {
		most = DefaultExpirePerDay
	}
	return max(0, most-m.expired)
}

// apply carries out a command and says what the tables should answer, the texts left out. A refusal leaves the model as it was.
func (m *model) apply(index uint64, c Command) Result {
	next := m.clone()
	res := next.change(index, c)
	res.Index = index
	if res.Code == CodeOK {
		res.Item = -1
		*m = *next
	}
	return res
}

func (m *model) change(index uint64, c Command) Result {
	refused := func(code Code) Result { return Result{Code: code, Item: -1} }
	switch c := c.(type) {
	case *PutCluster:
		cluster, ok := m.clusters[c.Name]
		if c.IfVersion != nil && *c.IfVersion != cluster.version {
			return refused(CodeConflict)
		}
		if !ok {
			m.lastCluster++
			cluster.id, cluster.members = m.lastCluster, index
		}
		cluster.most, cluster.version = int(c.Spec.MaxDevices), index
		m.clusters[c.Name] = cluster
		return Result{Version: index}
	case *RemoveCluster:
		cluster, ok := m.clusters[c.Name]
		switch {
		case !ok:
			return refused(CodeNotFound)
		case c.IfVersion != nil && *c.IfVersion != cluster.version:
			return refused(CodeConflict)
		case m.in(cluster.id) > 0 || m.unknown == c.Name || slices.ContainsFunc(m.rules, func(r Rule) bool { return r.Cluster == c.Name }):
			return refused(CodeInUse)
		}
		for _, id := range m.opened() {
			if s := m.moves[m.moveAt(id)].Spec; s.From == c.Name || s.To == c.Name {
				return refused(CodeInUse)
			}
		}
		delete(m.clusters, c.Name)
		return Result{}
	case *UpdateNodes:
		return m.updateNodes(index, c)
	case *SetNode:
		cluster, ok := m.clusters[c.Cluster]
		at := slices.IndexFunc(cluster.nodes, func(n Node) bool { return n.Name == c.Node })
		switch {
		case !ok || at < 0:
			return refused(CodeNotFound)
		case c.IfVersion != nil && *c.IfVersion != cluster.nodes[at].Version:
			return refused(CodeConflict)
		}
		order := cluster.nodes[at].Close
		switch {
		case !c.Draining:
			order = CloseOrder{}
		case c.Close != nil:
			order = *c.Close
		}
		if cluster.nodes[at].Draining == c.Draining && cluster.nodes[at].Close == order {
			return Result{Version: cluster.nodes[at].Version}
		}
		cluster.nodes[at].Close = order
		cluster.nodes[at].Draining, cluster.nodes[at].Version, cluster.members = c.Draining, index, index
		m.clusters[c.Cluster] = cluster
		return Result{Version: index}
	case *PutSettings:
		if c.IfVersion != nil && *c.IfVersion != m.settings {
			return refused(CodeConflict)
		}
		if c.Unknown != nil {
			if _, ok := m.clusters[c.Unknown.Cluster]; c.Unknown.Cluster != "" && !ok {
				return refused(CodeInvalid)
			}
			m.unknown = c.Unknown.Cluster
		}
		m.expiry.change(c.Expiry)
		m.settings = index
		return Result{Version: index}
	case *RaiseFeatures:
		m.level = max(m.level, c.Level)
		return Result{}
	case *AdvanceDay:
		if c.From == m.day {
			m.day, m.expired = m.day+1, 0
		}
		return Result{}
	case *PutRule, *RemoveRule, *ReplaceRules:
		return m.changeRules(index, c)
	case *StartMove, *ChangeMove, *MoveDevices, *MarkMoveDevices:
		return m.changeMoves(index, c)
	}
	return m.changeDevices(index, c)
}

func (m *model) updateNodes(index uint64, c *UpdateNodes) Result {
	cluster, ok := m.clusters[c.Cluster]
	if !ok {
		return Result{Code: CodeNotFound, Item: -1}
	}
	if c.IfNodesVersion != nil && *c.IfNodesVersion != cluster.members {
		return Result{Code: CodeConflict, Item: -1}
	}
	before := slices.Clone(cluster.nodes)
	for _, name := range c.Remove {
		if _, ok := cluster.node(func(n Node) bool { return n.Name == name }); !ok {
			return Result{Code: CodeNotFound, Item: -1}
		}
	}
	cluster.nodes = slices.DeleteFunc(cluster.nodes, func(n Node) bool { return slices.Contains(c.Remove, n.Name) })
	for _, u := range c.Upsert {
		at := slices.IndexFunc(cluster.nodes, func(n Node) bool { return n.Name == u.Name })
		if at < 0 {
			m.lastNode++
			cluster.nodes = append(cluster.nodes, Node{ID: m.lastNode, Name: u.Name, Address: u.Address, State: u.State, Version: index})
		} else if n := &cluster.nodes[at]; n.Address != u.Address || n.State != u.State {
			n.Address, n.State, n.Version = u.Address, u.State, index
		}
	}
	if !slices.Equal(before, cluster.nodes) {
		cluster.members = index
	}
	m.clusters[c.Cluster] = cluster
	return Result{Version: cluster.members}
}

func (m *model) changeDevices(index uint64, c Command) (res Result) {
	switch c := c.(type) {
	case *PutDevices:
		for i, ch := range c.Changes {
			if code := m.put(index, ch, c.Close); code != CodeOK {
				return Result{Code: code, Item: i}
			}
		}
		res.Version = index
	case *RemoveDevices:
		for i, key := range c.Keys {
			if d, ok := m.rows[key]; !ok {
				return Result{Code: CodeNotFound, Item: i}
			} else if c.IfVersion != nil && *c.IfVersion != d.Version {
				return Result{Code: CodeConflict, Item: i}
			}
		}
		for _, key := range c.Keys {
			d := m.rows[key]
			m.leave(&d)
			delete(m.rows, key)
			delete(m.trails, key)
		}
	case *Bind:
		for _, b := range c.Bindings {
			m.bind(index, b, c.ByRule, &res)
		}
	case *Seen:
		for _, key := range c.Keys {
			if d, ok := m.rows[key]; ok && d.Binding != 0 && d.Seen != m.day {
				d.Seen = m.day
				m.rows[key] = d
				res.Touched++
			}
		}
	case *Expire:
		for _, key := range c.Keys {
			d, ok := m.rows[key]
			if !ok || !m.due(d) || m.room() == 0 {
				continue
			}
			m.expired++
			res.Touched++
			if d.disposable() {
				m.leave(&d)
				for _, id := range m.trails[key] {
					m.count(id, func(p *MoveProgress) { p.Expired++ })
				}
				delete(m.rows, key)
				delete(m.trails, key)
				continue
			}
			d.Binding, d.Seen, d.Version = 0, 0, index
			m.rows[key] = d
		}
	}
	return res
}

// put is the operator's word on one device.
func (m *model) put(index uint64, ch DeviceChange, order *CloseOrder) Code {
	d := m.rows[ch.Key]
	if ch.IfVersion != nil && *ch.IfVersion != d.Version {
		return CodeConflict
	}
	d.Key = ch.Key
	if ch.Cluster != nil {
		cluster, ok := m.clusters[*ch.Cluster]
		if *ch.Cluster != "" && !ok {
			return CodeInvalid
		}
		if cluster.id != d.Cluster {
			d.Pin, d.PinStrict, d.Binding, d.Seen = 0, false, 0, 0
		}
		d.Cluster, d.Origin = cluster.id, OriginAssigned
		if cluster.id == 0 {
			d.Origin = OriginNone
		}
	}
	if ch.Pin != nil && *ch.Pin == "" {
		d.Pin, d.PinStrict = 0, false
	} else if ch.Pin != nil {
		cluster, _ := m.byID(d.Cluster)
		n, ok := cluster.node(func(n Node) bool { return n.Name == *ch.Pin })
		if !ok {
			return CodeInvalid
		}
		d.Pin = n.ID
	}
	if ch.PinStrict != nil {
		if *ch.PinStrict && d.Pin == 0 {
			return CodeInvalid
		}
		d.PinStrict = *ch.PinStrict
	}
	if ch.Blocked != nil {
		d.Blocked = *ch.Blocked
	}
	m.leave(&d)
	d.Enforce, d.Pace, d.Version = CloseNextConnect, 0, index
	if order != nil {
		d.Enforce, d.Pace = order.Mode, PaceOf(order.PerSecond)
	}
	m.rows[ch.Key] = d
	return CodeOK
}

// bind is one binding: put if absent, unless a rule has the device.
func (m *model) bind(index uint64, b Binding, byRule bool, res *Result) {
	is := func(id NodeID) func(Node) bool { return func(n Node) bool { return n.ID == id } }
	cluster, ok := m.byID(b.Cluster)
	to, member := cluster.node(is(b.Node))
	d, found := m.rows[b.Key]
	bound, was := d.Binding != 0, d.Cluster
	if byRule && ok && member && !to.Draining && d.Pin == 0 && d.Origin != OriginAssigned && d.Binding != b.Node {
		d.Binding = 0
		if d.Cluster != b.Cluster {
			d.Cluster = 0
		}
	}
	if !ok || !member || d.Blocked || d.Cluster != 0 && d.Cluster != b.Cluster {
		res.Bind.Stale++
		return
	}
	if old, member := cluster.node(is(d.Binding)); member && (!old.Draining || to.Draining) {
		res.Bind.Kept++
		return
	}
	if to.Draining {
		res.Bind.Stale++
		return
	}
	if d.Cluster == 0 && m.unknown == "" && !byRule && m.level >= FeaturesFirst {
		res.Bind.Stale++
		return
	}
	if d.Cluster == 0 && cluster.most > 0 && m.in(b.Cluster) >= cluster.most {
		res.Full++
		return
	}
	switch {
	case !found:
		res.Bind.Created++
	case bound:
		res.Bind.Replaced++
	default:
		res.Bind.Bound++
	}
	if d.Cluster == 0 {
		d.Origin = OriginPlaced
	}
	if was != b.Cluster || m.moveAt(d.Moved.By) < 0 {
		m.leave(&d)
	} else {
		m.settle(&d, StageArrived)
	}
	d.Key, d.Cluster, d.Binding, d.Seen, d.Version = b.Key, b.Cluster, b.Node, m.day, index
	m.rows[b.Key] = d
}
