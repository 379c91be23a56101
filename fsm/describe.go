package fsm

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Bounds of the values in one entry of the history, in bytes.
const (
	maxChangedValue  = 256
	maxChangedValues = 1024
)

// differ gathers the values that a change made different.
type differ struct {
	values []ChangedValue
	bytes  int
	more   int
}

// add compares one value. An empty text says that it is not set.
func (d *differ) add(name, old, now string) {
	if old != now {
		d.put(ChangedValue{Name: name, Old: shorten(old), New: shorten(now)})
	}
}

// secret compares a value that the history must not show.
func (d *differ) secret(name, old, now string) {
	if old != now {
		d.put(ChangedValue{Name: name, Omitted: OmittedSecret})
	}
}

func (d *differ) put(v ChangedValue) {
	size := len(v.Name) + len(v.Old) + len(v.New)
	if d.more > 0 || d.bytes+size > maxChangedValues {
		d.more++
		return
	}
	d.bytes += size
	d.values = append(d.values, v)
}

// fill hands the values over to the entry.
func (d *differ) fill(c *Change) { c.Values, c.More = d.values, d.more }

func shorten(s string) string {
	if len(s) <= maxChangedValue {
		return s
	}
	n := maxChangedValue - len("…")
	for !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + "…"
}

// boolText and numberText write what is not set as an empty text.
func boolText(b bool) string {
	if b {
		return "true"
	}
	return ""
}

// notText is for settings that the API knows by the opposite name, and that are true unless they are set.
func notText(b bool) string {
	if b {
		return "false"
	}
	return ""
}

func numberText[T uint8 | uint16 | uint32](n T) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(n), 10)
}

func (c *PutCluster) describe(before, after *Topology) Change {
	old, now := before.Cluster(c.Name), after.Cluster(c.Name)
	out := Change{Cluster: c.Name}
	var d differ
	switch {
	case old == now: // refused
	case old == nil:
		d.spec(&ClusterSpec{}, &now.Spec)
		out.Operation = "add cluster"
	default:
		if d.spec(&old.Spec, &now.Spec); len(d.values)+d.more > 0 {
			out.Operation = "set cluster"
		}
	}
	d.fill(&out)
	return out
}

func (c *RemoveCluster) describe(before, after *Topology) Change {
	old := before.Cluster(c.Name)
	if old == nil || after.Cluster(c.Name) != nil {
		return Change{}
	}
	out := Change{Operation: "remove cluster", Cluster: c.Name}
	var d differ
	d.spec(&old.Spec, &ClusterSpec{})
	d.fill(&out)
	return out
}

// describe is about nodes that an operator removes. Everything else in UpdateNodes comes from discovery, which nobody records.
func (c *UpdateNodes) describe(before, after *Topology) Change {
	old := before.Cluster(c.Cluster)
	if old == nil || old == after.Cluster(c.Cluster) || len(c.Remove) == 0 {
		return Change{}
	}
	out := Change{Operation: "remove node", Cluster: c.Cluster, Node: c.Remove[0]}
	var d differ
	for _, name := range c.Remove {
		n, _ := old.NodeByName(name)
		d.add("address", n.Address, "")
	}
	d.fill(&out)
	return out
}

func (c *SetNode) describe(before, after *Topology) Change {
	if before == after {
		return Change{}
	}
	out := Change{Operation: "undrain node", Cluster: c.Cluster, Node: c.Node}
	if c.Draining {
		out.Operation = "drain node"
	}
	old, _ := before.Cluster(c.Cluster).NodeByName(c.Node)
	now, _ := after.Cluster(c.Cluster).NodeByName(c.Node)
	var d differ
	d.add("draining", boolText(old.Draining), boolText(now.Draining))
	d.add("close", old.Close.Mode.String(), now.Close.Mode.String())
	d.add("close.per_second", numberText(old.Close.PerSecond), numberText(now.Close.PerSecond))
	d.fill(&out)
	return out
}

func (c *PutSettings) describe(before, after *Topology) Change {
	old, now := &before.Settings, &after.Settings
	var d differ
	d.add("policy", old.Unknown.Kind, now.Unknown.Kind)
	d.add("cluster", string(old.Unknown.Cluster), string(now.Unknown.Cluster))
	d.add("url", old.Unknown.URL, now.Unknown.URL)
	d.add("fallback", old.Unknown.Fallback, now.Unknown.Fallback)
	d.add("timeout_ms", numberText(old.Unknown.TimeoutMillis), numberText(now.Unknown.TimeoutMillis))
	out := Change{Operation: "set policy"}
	policy := len(d.values)
	d.add("identity", old.Identity, now.Identity)
	d.add("closing.per_second", numberText(old.Closing.PerSecond), numberText(now.Closing.PerSecond))
	d.add("closing.stopped", boolText(old.Closing.Stopped), boolText(now.Closing.Stopped))
	d.add("expiry.days", numberText(old.Expiry.Days), numberText(now.Expiry.Days))
	d.add("expiry.never", boolText(old.Expiry.Never), boolText(now.Expiry.Never))
	d.add("expiry.per_day", numberText(old.Expiry.PerDay), numberText(now.Expiry.PerDay))
	d.compareRebalance(&old.Rebalance, &now.Rebalance)
	d.add("device_topics", joinTemplates(old.DeviceTopics, " "), joinTemplates(now.DeviceTopics, " "))
	d.add("other_topics.policy", old.OtherTopics.Kind, now.OtherTopics.Kind)
	d.add("other_topics.cluster", string(old.OtherTopics.Cluster), string(now.OtherTopics.Cluster))
	switch len(d.values) {
	case 0:
		return Change{}
	case policy:
	default:
		out.Operation = "set settings"
	}
	d.fill(&out)
	return out
}

func (c *RemoveGateway) describe(before, after *Topology) Change {
	old, ok := before.Gateway(c.ID)
	if _, still := after.Gateway(c.ID); !ok || still {
		return Change{}
	}
	out := Change{Operation: "remove gateway", Gateway: c.ID}
	var d differ
	d.add("name", old.Name, "")
	d.add("peer_address", old.PeerAddress, "")
	d.fill(&out)
	return out
}

// describe is not called: applyRecorded gathers the changes of devices while they are applied.
func (c *PutDevices) describe(_, _ *Topology) Change { return Change{} }

func (c *RemoveDevices) describe(_, _ *Topology) Change { return Change{} }

// spec compares two specs. The names are those of the API, the order is that of importance: an entry that is too large loses its end.
func (d *differ) spec(old, now *ClusterSpec) {
	d.add("driver", old.Driver, now.Driver)
	d.add("management_urls", strings.Join(old.ManagementURLs, " "), strings.Join(now.ManagementURLs, " "))
	d.secret("credential", old.Credential, now.Credential)
	d.secret("management_ca", old.ManagementCA, now.ManagementCA)
	d.addresses(old.Addresses, now.Addresses)
	d.add("port", numberText(old.Port), numberText(now.Port))
	d.add("weight", numberText(old.Weight), numberText(now.Weight))
	d.tls(old.TLS, now.TLS)
	d.add("proxy_protocol", old.ProxyProtocol, now.ProxyProtocol)
	d.add("connects_per_second", numberText(old.ConnectsPerSecond), numberText(now.ConnectsPerSecond))
	d.add("node_connects_per_second", numberText(old.NodeConnectsPerSecond), numberText(now.NodeConnectsPerSecond))
	d.compareLimits(old.DeviceLimits, now.DeviceLimits)
	d.add("sticky", notText(old.NotSticky), notText(now.NotSticky))
	d.add("sharing", old.Sharing, now.Sharing)
	d.add("capacity", numberText(old.Capacity), numberText(now.Capacity))
	d.add("max_devices", numberText(old.MaxDevices), numberText(now.MaxDevices))
	d.add("new_devices_per_second", numberText(old.NewDevicesPerSecond), numberText(now.NewDevicesPerSecond))
	d.add("returns_per_second", numberText(old.ReturnsPerSecond), numberText(now.ReturnsPerSecond))
	d.add("carry_sessions", boolText(old.CarrySessions), boolText(now.CarrySessions))
	d.add("device_subscriptions", joinTemplates(old.DeviceSubscriptions, ","), joinTemplates(now.DeviceSubscriptions, ","))
	d.add("return_home", notText(old.NoReturns), notText(now.NoReturns))
	d.add("standby", string(old.Standby), string(now.Standby))
	d.add("standby_after_seconds", numberText(old.StandbyAfter), numberText(now.StandbyAfter))
	d.add("standby_return_seconds", numberText(old.StandbyReturn), numberText(now.StandbyReturn))
	d.add("standby_without_quorum", boolText(old.StandbyWithoutQuorum), boolText(now.StandbyWithoutQuorum))
	d.add("channel.kind", old.Channel.Kind, now.Channel.Kind)
	d.add("channel.url", old.Channel.URL, now.Channel.URL)
	d.secret("channel.credential", old.Channel.Credential, now.Channel.Credential)
	d.add("channel.topic", old.Channel.Topic, now.Channel.Topic)
	d.secret("channel.ca", old.Channel.CA, now.Channel.CA)
	d.add("channel.reply_topic", old.Channel.ReplyTopic, now.Channel.ReplyTopic)
	d.secret("channel.reply_credential", old.Channel.ReplyCredential, now.Channel.ReplyCredential)
	d.add("channel.qos", numberText(old.Channel.QoS), numberText(now.Channel.QoS))
	d.add("channel.expiry_seconds", numberText(old.Channel.ExpirySeconds), numberText(now.Channel.ExpirySeconds))
	d.add("channel.max_bytes", numberText(old.Channel.MaxBytes), numberText(now.Channel.MaxBytes))
	d.add("poll_seconds", numberText(old.PollSeconds), numberText(now.PollSeconds))
	d.add("remove_after", numberText(old.RemoveAfter), numberText(now.RemoveAfter))
	d.add("ring.algorithm", numberText(old.Ring.Algorithm), numberText(now.Ring.Algorithm))
	d.add("ring.partitions", numberText(old.Ring.Partitions), numberText(now.Ring.Partitions))
	d.add("ring.replication", numberText(old.Ring.Replication), numberText(now.Ring.Replication))
	d.add("ring.load_percent", numberText(old.Ring.LoadPercent), numberText(now.Ring.LoadPercent))
}

func (d *differ) addresses(old, now map[NodeName]string) {
	names := slices.AppendSeq(slices.Collect(maps.Keys(old)), maps.Keys(now))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		d.add("addresses."+shorten(string(name)), old[name], now[name])
	}
}

func (d *differ) tls(old, now *UpstreamTLS) {
	d.add("tls", boolText(old != nil), boolText(now != nil))
	var was, is UpstreamTLS
	if old != nil {
		was = *old
	}
	if now != nil {
		is = *now
	}
	d.add("tls.server_name", was.ServerName, is.ServerName)
	d.secret("tls.ca", was.CA, is.CA)
	d.secret("tls.cert", was.Cert, is.Cert)
	d.secret("tls.key", was.Key, is.Key)
	d.add("tls.insecure", boolText(was.Insecure), boolText(is.Insecure))
	d.add("tls.hand_over", boolText(was.HandOver), boolText(is.HandOver))
}
