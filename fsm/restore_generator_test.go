package fsm

import (
	"fmt"
	"slices"
)

// operator makes random commands that use every kind and every field, and that the tables mostly accept.
// TestEveryStateRestores names the kinds and fields that are missing here.
type operator struct {
	generator
	tables *Tables
}

// commandMakers has a generator for each kind of command, with how often it is chosen.
var commandMakers = map[Kind]struct {
	weight int
	make   func(operator) Command
}{
	KindInit:            {1, func(o operator) Command { return o.makeInit("again") }},
	KindPutCluster:      {4, operator.makePutCluster},
	KindUpdateNodes:     {6, operator.makeUpdateNodes},
	KindSetNode:         {2, operator.makeSetNode},
	KindPutDevices:      {6, operator.makePutDevices},
	KindBind:            {6, operator.makeBind},
	KindPutSettings:     {3, operator.makePutSettings},
	KindPutRule:         {4, operator.makePutRule},
	KindStartMove:       {4, operator.makeStartMove},
	KindChangeMove:      {6, operator.makeChangeMove},
	KindMoveDevices:     {6, operator.makeMoveDevices},
	KindMarkMoveDevices: {4, operator.makeMarkMoveDevices},
	KindNoteSessions:    {6, operator.makeNoteSessions},
	KindRaiseFeatures:   {1, func(operator) Command { return &RaiseFeatures{Level: LatestFeatures} }},
	KindAdvanceDay:      {2, func(o operator) Command { return &AdvanceDay{From: o.tables.Topology().Day} }},
	KindSeen:            {1, func(o operator) Command { return &Seen{Keys: o.pickKeys()} }},
	KindExpire:          {2, func(o operator) Command { return &Expire{Keys: o.pickKeys()} }},
	KindRemoveGateway:   {1, func(o operator) Command { return &RemoveGateway{ID: o.gateway()} }},
	KindRemoveCluster: {3, func(o operator) Command {
		c := o.pickCluster()
		return &RemoveCluster{Name: c.Name, Force: o.oneIn(2), IfVersion: maybe(o.generator, c.Version)}
	}},
	KindRemoveDevices: {1, func(o operator) Command {
		key := o.key()
		d, _ := o.tables.Device(key)
		return &RemoveDevices{Keys: []DeviceKey{key}, IfVersion: maybe(o.generator, d.Version)}
	}},
	KindPutGateway: {1, func(o operator) Command {
		return &PutGateway{Gateway: Gateway{
			ID: o.gateway(), Name: "gw", Zone: orZero(o, "a"), PeerAddress: "10.0.0.9:7400",
			APIAddress: orZero(o, "10.0.0.9:8080"), Release: orZero(o, "1.0"), Version: o.Uint64N(2),
		}}
	}},
	KindChangeRebalance: {1, func(o operator) Command {
		return &ChangeRebalance{
			ID: o.tables.Topology().Rebalance.ID, State: pick(o.generator, RebalanceRunning, RebalanceStopped),
			Millis: o.pickTime(), Sessions: o.pickRate(), Automatic: o.oneIn(2), Reason: orZero(o, "they came back"),
		}
	}},
	KindNoteDiscovery: {1, func(o operator) Command {
		return &NoteDiscovery{Cluster: o.clusterName(), Trouble: orZero(o, "no answer")}
	}},
	KindNoteInvite: {1, func(o operator) Command {
		return &NoteInvite{
			ID: fmt.Sprint("invite-", o.IntN(4)), Action: pick(o.generator, "create", "use", "revoke"),
			Expires: orZero(o, "2030-05-01T12:00:00Z"), Gateway: orZero(o, "gw-2"),
		}
	}},
	KindNoteKeyless: {1, func(o operator) Command { return &NoteKeyless{Node: o.tables.Topology().lastNode} }},
	KindEndBlocks:   {1, func(o operator) Command { return &EndBlocks{Keys: []DeviceKey{o.key(), o.key()}, Now: 150} }},
	KindRemoveRule: {1, func(o operator) Command {
		name := o.pickRuleName()
		return &RemoveRule{Name: name, IfVersion: o.guardRule(name)}
	}},
	KindReplaceRules: {1, func(o operator) Command {
		rules := []Rule{o.makeRule("r0"), o.makeRule("r1")}[:o.IntN(3)]
		return &ReplaceRules{Rules: rules, IfVersion: maybe(o.generator, o.tables.Topology().Rules.ListVersion())}
	}},
	KindPutApplication: {3, operator.makePutApplication},
	KindRemoveApplication: {1, func(o operator) Command {
		id, version := o.pickApplication()
		return &RemoveApplication{ID: id, IfVersion: version}
	}},
	KindPutSharedTopic: {2, func(o operator) Command {
		return &PutSharedTopic{
			Filter: o.pickSharedFilter(), Clusters: orZero(o, []ClusterName{o.clusterName()}), Credential: orZero(o, "env:SHARE"),
		}
	}},
	KindRemoveSharedTopic: {1, func(o operator) Command { return &RemoveSharedTopic{Filter: o.pickSharedFilter()} }},
	KindNoteSharedTopic:   {2, operator.makeNoteSharedTopic},
	KindSwitchStandby: {2, func(o operator) Command {
		c := o.pickCluster()
		return &SwitchStandby{Cluster: c.Name, On: o.oneIn(2), IfVersion: c.Version}
	}},
}

// weightedKinds has each kind as often as its weight says, in a fixed order.
var weightedKinds = func() (kinds []Kind) {
	for kind, maker := range commandMakers {
		kinds = append(kinds, slices.Repeat([]Kind{kind}, maker.weight)...)
	}
	slices.Sort(kinds)
	return kinds
}()

// makeCommand returns a command of any kind. Half of those that can be recorded are.
func (o operator) makeCommand() Command {
	c := commandMakers[pick(o.generator, weightedKinds...)].make(o)
	if o.oneIn(2) {
		return c
	}
	request := fmt.Sprint("request-", o.IntN(20))
	return Record(Author{Token: "ops", Address: "10.0.0.7", Millis: o.pickTime(), Request: request, Parts: o.oneIn(2)}, c)
}

func (o operator) oneIn(n int) bool { return o.IntN(n) == 0 }

// orZero returns the zero value or one of the others.
func orZero[T any](o operator, values ...T) (zero T) {
	if o.oneIn(2) {
		return zero
	}
	return pick(o.generator, values...)
}

func (o operator) pickTime() int64        { return 1 + o.Int64N(1<<41) }
func (o operator) pickRate() uint32       { return orZero[uint32](o, 1, 70, MaxRate) }
func (o operator) pickRuleName() RuleName { return RuleName(fmt.Sprint("r", o.IntN(4))) }

func (o operator) pickKeys() (keys []DeviceKey) {
	for range 1 + o.IntN(24) {
		keys = append(keys, o.key())
	}
	return keys
}

// pickCluster returns a cluster of the tables, or one that has only a name.
func (o operator) pickCluster() *Cluster {
	name := o.clusterName()
	if c := o.tables.Topology().Cluster(name); c != nil {
		return c
	}
	return &Cluster{Name: name}
}

func (o operator) pickNode(c *Cluster) Node {
	if len(c.Nodes) == 0 {
		return Node{Name: o.nodeName()}
	}
	return pick(o.generator, c.Nodes...)
}

func (o operator) pickMove() *Move {
	moves := o.tables.Moves()
	if len(moves) == 0 {
		return &Move{ID: 1}
	}
	return pick(o.generator, moves[max(0, len(moves)-2):]...)
}

func (o operator) pickIdentity() string {
	return pick(o.generator, "{client_id}", "{username}/{client_id}", "{password_hmac}", CommonNamePlaceholder)
}

func (o operator) pickCloseOrder() *CloseOrder {
	return maybe(o.generator, CloseOrder{Mode: pick(o.generator, ClosePlain, CloseDisconnect), PerSecond: o.pickRate()})
}

func (o operator) makePolicy(kinds ...string) Policy {
	p := Policy{Kind: pick(o.generator, kinds...)}
	if p.Kind == PolicyAsk {
		p.URL, p.TimeoutMillis = "https://registry.example/ask", orZero[uint32](o, minAskMillis, maxAskMillis)
		p.Fallback = pick(o.generator, FallbackLater, PolicyRefuse, PolicyCluster, PolicyWeighted, PolicyLeastLoaded)
	}
	if p.Kind == PolicyCluster || p.Fallback == PolicyCluster {
		p.Cluster = o.clusterName()
	}
	return p
}

func (o operator) makeInit(clusterID string) *Init {
	return &Init{Settings: Settings{
		ClusterID: clusterID, Secret: fmt.Appendf(nil, "%032x", o.Uint64()), Identity: o.pickIdentity(),
		Unknown: o.makePolicy(PolicyRefuse, PolicyCluster, PolicyWeighted), Version: o.Uint64N(2),
		Closing: ClosingSettings{PerSecond: o.pickRate(), Stopped: o.oneIn(2)},
	}}
}

func (o operator) makePutSettings() Command {
	g := o.generator
	return &PutSettings{
		Identity: maybe(g, o.pickIdentity()), Force: o.oneIn(2), IfVersion: maybe(g, o.tables.Topology().Settings.Version),
		Unknown:      maybe(g, o.makePolicy(PolicyRefuse, PolicyCluster, PolicyWeighted, PolicyLeastLoaded, PolicyAsk)),
		Closing:      maybe(g, ClosingChange{PerSecond: maybe(g, o.pickRate()), Stopped: maybe(g, o.oneIn(2))}),
		DeviceTopics: maybe(g, DeviceTopicsChange{Templates: orZero(o, []TopicTemplate{"+/{key}/#"})}),
		OtherTopics:  maybe(g, orZero(o, OtherTopics{Kind: OtherTopicsAll}, OtherTopics{OtherTopicsCluster, o.clusterName()})),
		Rebalance: maybe(g, RebalanceChange{
			Auto: maybe(g, o.oneIn(2)), AcrossZones: maybe(g, true), MaxKeepAlive: maybe[uint16](g, 900), WarmUp: maybe[uint16](g, 1),
			MaxReturns: maybe[uint8](g, 99), SetExclude: o.oneIn(2), Exclude: orZero(o, []string{"gw"}),
		}),
		Expiry: maybe(g, ExpiryChange{
			Days: maybe(g, pick[uint32](g, 0, 1, 1, MaxExpireDays)), Never: maybe(g, o.oneIn(3)),
			PerDay: maybe(g, o.pickRate()),
		}),
	}
}

func (o operator) makePutCluster() Command {
	g := o.generator
	s := ClusterSpec{
		Driver: pick(g, DriverStatic, DriverEMQX), ManagementURLs: []string{"https://emqx.example:18083"},
		Credential: orZero(o, "env:KEY"), ManagementCA: orZero(o, "file:/ca.pem"),
		PollSeconds: pick[uint32](g, 1, 3600), RemoveAfter: pick[uint32](g, 2, 1000), Port: 1883,
		Addresses: map[NodeName]string{o.nodeName(): "10.0.0.1:1883"}, Weight: o.pickRate(),
		Ring: pick(g, DefaultSpec().Ring, FeaturesThird.NewClusterRing(), FeaturesFourth.NewClusterRing(),
			Level7.NewClusterRing()),
		Channel: ChannelSpec{
			Credential: orZero(o, "env:CHANNEL"), Topic: "to/{key}", QoS: uint8(o.IntN(2)),
			ExpirySeconds: o.pickRate(), MaxBytes: 1 << 20,
		},
		TLS:           orZero(o, &UpstreamTLS{}, &UpstreamTLS{ServerName: "b", CA: "env:CA", HandOver: true}, &UpstreamTLS{Insecure: true}),
		ProxyProtocol: orZero(o, ProxyV2), ConnectsPerSecond: o.pickRate(), NodeConnectsPerSecond: o.pickRate(),
		NotSticky: o.oneIn(4), Capacity: o.pickRate(), MaxDevices: o.pickRate(), NewDevicesPerSecond: o.pickRate(),
		ReturnsPerSecond: o.pickRate(), NoReturns: o.oneIn(2), CarrySessions: !o.oneIn(3), Sharing: orZero(o, SharingCluster, SharingNone),
		DeviceLimits:        o.pickLimits(),
		DeviceSubscriptions: orZero(o, []SubscriptionTemplate{"to/{key}", "all/# qos=0"}),
	}
	if o.oneIn(4) {
		s.Driver = pick(g, DriverEMQX4, DriverRabbitMQ, DriverVerneMQ, DriverDNS)
		s.TLS = orZero(o, &UpstreamTLS{Cert: "file:/gateway.crt", Key: "env:KEY"})
	}
	if s.Driver == DriverDNS {
		s.ManagementURLs = []string{"dns://_mqtt._tcp.example"}
	}
	s.Channel.Kind = orZero(o, ChannelEMQX, ChannelMQTT)
	s.Channel.URL = map[string]string{ChannelEMQX: "http://emqx.example", ChannelMQTT: "mqtt://b:1883"}[s.Channel.Kind]
	if c := &s.Channel; o.oneIn(8) {
		c.Kind, c.URL, c.Credential, c.CA = ChannelHTTP, "https://service.example", "env:SECRET", "env:CA"
		c.ReplyTopic, c.ReplyCredential = "from/{key}/{id}", "env:REPLIES"
	}
	if o.oneIn(3) {
		s.Standby, s.StandbyWithoutQuorum = o.clusterName(), o.oneIn(2)
		s.StandbyAfter, s.StandbyReturn = orZero[uint32](o, minStandbySeconds), orZero[uint32](o, maxStandbySeconds)
	}
	c := o.pickCluster()
	return &PutCluster{Name: c.Name, Spec: s, IfVersion: maybe(g, c.Version)}
}

func (o operator) makeUpdateNodes() Command {
	c := o.pickCluster()
	u := &UpdateNodes{Cluster: c.Name, IfNodesVersion: maybe(o.generator, c.NodesVersion), Remember: o.oneIn(2)}
	for _, n := range c.Nodes {
		if o.oneIn(6) || len(c.Nodes) > 100 {
			u.Remove = append(u.Remove, n.Name)
		}
	}
	for range 3 {
		u.Upsert = append(u.Upsert, NodeChange{
			Name: o.nodeName(), Address: pick(o.generator, "", "10.0.0.1:1883", "[::1]:1883", "broker.example:8883"),
			State: pick(o.generator, NodeUp, NodeUp, NodeUp, NodeDown, NodeSuspect, NodeEvacuating),
		})
	}
	if o.oneIn(12) { // pods that come and go use up many ids
		for range 150 {
			u.Upsert = append(u.Upsert, up(NodeName(fmt.Sprint("pod-", o.Uint32())))...)
		}
	}
	return u
}

func (o operator) makeSetNode() Command {
	c := o.pickCluster()
	n := o.pickNode(c)
	set := &SetNode{Cluster: c.Name, Node: n.Name, Draining: o.oneIn(2), IfVersion: maybe(o.generator, n.Version)}
	if set.Draining {
		set.Close = o.pickCloseOrder()
	}
	return set
}

func (o operator) makePutDevices() Command {
	put := &PutDevices{Close: o.pickCloseOrder()}
	for range 1 + o.IntN(2) {
		c, key := o.pickCluster(), o.key()
		d, _ := o.tables.Device(key)
		change := DeviceChange{
			Key: key, Cluster: orZero(o, &c.Name, &c.Name, new(ClusterName)),
			Blocked: maybe(o.generator, o.oneIn(3)), IfVersion: maybe(o.generator, d.Version),
		}
		if o.oneIn(4) {
			change.Cluster, change.Pin, change.PinStrict = &c.Name, ptr(o.pickNode(c).Name), maybe(o.generator, true)
		}
		if change.Blocked != nil && *change.Blocked {
			change.BlockedUntil = orZero[UnixTime](o, 100, 200)
		}
		put.Changes = append(put.Changes, change)
	}
	return put
}

func (o operator) makeBind() Command {
	bind := &Bind{ByRule: o.oneIn(3)}
	for _, key := range o.pickKeys() {
		c := o.pickCluster()
		bind.Bindings = append(bind.Bindings, Binding{Key: key, Cluster: c.ID, Node: o.pickNode(c).ID})
	}
	if !o.oneIn(3) {
		for range bind.Bindings {
			facts := TenantFacts{Listener: orZero(o, "a", "b"), Username: orZero(o, "ana"), Rule: orZero(o, o.pickRuleName())}
			tenant := facts.Tenant(nil)
			bind.Tenants = append(bind.Tenants, tenant[:]...)
		}
	}
	return bind
}

func (o operator) pickLimits() DeviceLimits {
	return orZero(o, DeviceLimits{
		ConnectsPerMinute: 6, MessagesPerSecond: o.pickRate(), BytesPerSecond: 1000, BurstSeconds: 5, Mode: LimitReport,
	})
}

func (o operator) makeRule(name RuleName) Rule {
	pattern := func() string { return orZero(o, "meter-1", "meter-*", "/^m[0-9]+$/") }
	r := Rule{Name: name, Action: pick(o.generator, RuleCluster, RuleCluster, RuleRefuse, RuleContinue), Match: RuleMatch{
		ClientID: pattern(), Username: pattern(), Key: pattern(), CommonName: pattern(), ServerName: pattern(),
		Listener: pattern(), Source: orZero(o, "10.0.0.0/8", "2001:db8::1"), Protocol: orZero[uint8](o, 3, 4, 5),
	}}
	r.DeviceLimits = o.pickLimits()
	if r.Action == RuleCluster {
		c := o.pickCluster()
		r.Cluster, r.Node = c.Name, orZero(o, o.pickNode(c).Name)
	}
	return r
}

func (o operator) guardRule(name RuleName) *uint64 {
	return maybe(o.generator, o.tables.Topology().Rules.byName()[name].Version)
}

func (o operator) makePutRule() Command {
	name := o.pickRuleName()
	put := &PutRule{Rule: o.makeRule(name), IfVersion: o.guardRule(name)}
	if other := o.pickRuleName(); other != name {
		put.Place = orZero(o, RulePlace{Before: other}, RulePlace{After: other}, RulePlace{Position: 1})
	}
	return put
}

func (o operator) pickApplication() (ApplicationID, *uint64) {
	id := ApplicationID{Listener: "apps", User: orZero(o, "backend"), ClientID: fmt.Sprint("app-", o.IntN(3))}
	if a := o.tables.Topology().Application(id); a != nil {
		return id, maybe(o.generator, a.Version)
	}
	return id, nil
}

func (o operator) makePutApplication() Command {
	id, version := o.pickApplication()
	a := Application{
		ID: id, Clusters: []ClusterName{pick(o.generator, AllClusters, o.clusterName())}, ExpirySeconds: o.pickRate(),
		Filters: orZero(o, []ApplicationFilter{{"devices/+/up", 1, true, true, 2, 7}}), BrokerClientID: orZero(o, "b"),
		Gateway: o.gateway(), Connection: o.Uint64(), Left: orZero(o, o.pickTime()), Version: o.Uint64N(2),
	}
	if o.tables.Topology().Features >= Level7 {
		a.Reordered = orZero(o, o.pickTime())
	}
	a.FollowLegs(o.tables.Topology().LegsOf(a.Clusters), 8)
	for i := range a.Legs {
		l := &a.Legs[i]
		l.Subscribed, l.OwesCleanStart, l.OwesUnsubscribe = o.oneIn(2), o.oneIn(2), orZero(o, []string{"old/#"})
		if topo := o.tables.Topology(); topo.Features >= Level7 && l.Subscribed {
			l.At = topo.ClusterByID(l.Leg.Cluster).Nodes[0].ID
		} else if topo.Features >= Level7 {
			l.Leftover = l.OwesUnsubscribe != nil
		}
	}
	if n := len(a.Legs); n > 0 && o.tables.Topology().Features >= Level7 {
		if a.Legs[n-1].MoreSlots, a.Legs[n-1].GroupsSince = 2, int64(n); n%2 == 0 && slices.IsSortedFunc(a.Filters, compareFilters) {
			return &PutApplication{Application: a, IfVersion: version, Amend: true, Removed: []string{"old/#"}}
		}
	}
	return &PutApplication{Application: a, IfVersion: version}
}

func (o operator) pickSharedFilter() string {
	return pick(o.generator, "groups/#", "groups/+/on", "alarms")
}

func (o operator) makeNoteSharedTopic() Command {
	topo, note := o.tables.Topology(), &NoteSharedTopic{Stop: orZero(o, "a loop")}
	if s := topo.SharedTopic(o.pickSharedFilter()); s != nil {
		note.ID = s.ID
		legs := topo.LegsOf(s.Clusters)
		for _, leg := range legs[:min(len(legs), MaxShareMembers)] {
			note.Members = append(note.Members, ShareMember{
				Leg: leg, Filled: o.oneIn(2), Outdated: o.oneIn(2), Missed: o.Uint64N(3), Dropped: o.Uint64N(3),
				LossMillis: orZero(o, o.pickTime()), Loss: orZero(o, "the broker was down"), Held: uint64(len(note.Members) % 2),
				AwayMicros: int64(len(note.Members)), Unrecorded: len(note.Members) == 1, OnlyReceives: len(note.Members) == 0,
				SessionDrops: uint64(len(note.Members)),
			})
			note.Settled, note.Writes = []string{"groups/1"}, SharedWrites{{
				Topic: fmt.Sprint("groups/", len(legs)), Origin: leg, Micros: 1, Sum: 2, Deletes: true,
				Misses: []SharedMiss{{Leg: leg, Former: 3, Unheard: true, Wins: true}},
			}}
		}
	}
	return note
}

func (o operator) makeStartMove() Command {
	from := o.pickCluster()
	s := MoveSpec{
		From: from.Name, To: o.clusterName(), Prefix: orZero[DeviceKey](o, "dev-1", "dev-2"), Pattern: orZero(o, "dev-*"),
		Share: orZero[uint32](o, ShareWhole/2), Rate: MaxRate, Close: CloseMode(o.IntN(3)), Arrive: MaxMoveArrive,
		Waves: orZero(o, []MoveWave{{Share: 1, Wait: MaxMoveWait}}), Window: orZero(o, "22:00-05:00"), Force: o.oneIn(2),
		PlacedOnly: o.oneIn(4),
	}
	if s.Rebalance = s.From == s.To; !s.Rebalance && o.oneIn(2) {
		s.FromNode, s.Listed = orZero(o, o.pickNode(from).Name), o.oneIn(2)
	}
	return &StartMove{
		Spec: s, Total: o.Uint32N(60), By: orZero(o, "ops"), Millis: o.pickTime(), EvenRing: s.Rebalance && o.oneIn(2),
	}
}

func (o operator) makeChangeMove() Command {
	m := o.pickMove()
	return &ChangeMove{
		Move: m.ID, Millis: o.pickTime(), Reason: orZero(o, "too many are missing"), Until: o.pickTime(), Wave: o.Uint32N(2),
		Action: pick(o.generator,
			MovePause, MoveResume, MoveResume, MoveCancel, MoveRevert, MoveBegin, MoveWait, MoveGoOn, MoveStop, MoveFinish),
		IfVersion: maybe(o.generator, m.Version), Force: o.oneIn(4),
	}
}

func (o operator) makeMoveDevices() Command {
	m := o.pickMove()
	live := []byte{byte(o.Uint32()), 0xff, 0xff}
	return &MoveDevices{
		Move: m.ID, From: m.After, To: o.key(), Keys: o.pickKeys(), Live: live, Millis: o.pickTime(), Track: live[0]&1 == 0,
		Partial: live[0]&6 != 0,
	}
}

func (o operator) makeMarkMoveDevices() Command {
	stage := pick(o.generator, StageListed, StageArrived, StageMissing)
	return &MarkMoveDevices{Move: o.pickMove().ID, Stage: stage, Keys: o.pickKeys()}
}
