package fsm

import "strconv"

// deviceTally gathers for the history what a command does to device records. A nil one gathers nothing.
type deviceTally struct {
	topo *Topology
	many bool // counts are enough

	counts ChangedDevices
	values []ChangedValue // that all changed devices got, if many; of the device otherwise
	one    Change
}

// put notes that a record was written; known tells whether there was one.
func (d *deviceTally) put(ch *DeviceChange, known bool, old, now row) {
	if d == nil {
		return
	}
	effect := effectOf(known, old, now)
	if !d.many {
		d.one = describeDevice(d.topo, ch.Key, known, old, now)
		return
	}
	switch effect {
	case EffectNone:
		return
	case EffectNew:
		d.counts.New++
	case EffectMoved:
		d.counts.Moved++
	default:
		d.counts.Changed++
	}
	d.span(ch.Key)
	if ch.Cluster != nil {
		d.common("cluster", string(*ch.Cluster))
	}
	if ch.Pin != nil {
		d.common("pin", string(*ch.Pin))
	}
	if ch.PinStrict != nil {
		d.common("pin_strict", strconv.FormatBool(*ch.PinStrict))
	}
	if ch.Blocked != nil {
		d.common("blocked", strconv.FormatBool(*ch.Blocked))
	}
	if ch.BlockedUntil != 0 {
		d.common("blocked_until", numberText(uint32(ch.BlockedUntil)))
	}
}

// remove notes that a record is removed.
func (d *deviceTally) remove(key DeviceKey, old row) {
	switch {
	case d == nil:
	case d.many:
		d.counts.Removed++
		d.span(key)
	default:
		d.one = describeDevice(d.topo, key, true, old, row{})
		d.one.Device, d.one.Operation = key, "remove device"
	}
}

func (d *deviceTally) span(key DeviceKey) {
	if d.counts.First == "" || key < d.counts.First {
		d.counts.First = key
	}
	d.counts.Last = max(d.counts.Last, key)
}

func (d *deviceTally) common(name, value string) {
	for i := range d.values {
		if v := &d.values[i]; v.Name == name {
			if v.New != value {
				*v = ChangedValue{Name: name, Omitted: OmittedVarious}
			}
			return
		}
	}
	d.values = append(d.values, ChangedValue{Name: name, New: value})
}

// change returns what the history says, without an Operation if no record changed.
func (d *deviceTally) change(order *CloseOrder) Change {
	c := d.one
	if d.many {
		if d.counts.First == "" {
			return Change{}
		}
		c = Change{Devices: &d.counts, Values: d.values}
		c.Operation = operationOnMany(&c)
	}
	if order != nil && order.Mode != CloseNextConnect && (c.Operation != "" || c.Device != "") {
		c.Values = append(c.Values, ChangedValue{Name: "close", New: order.Mode.String()})
		if c.Operation == "" {
			c.Operation = "change device"
		}
	}
	return c
}

// operationOnMany names a change of many devices by the values that they got.
func operationOnMany(c *Change) string {
	if c.Devices.Removed > 0 {
		return "remove devices"
	}
	is := map[string]string{}
	for _, v := range c.Values {
		is[v.Name] = v.New + v.Omitted
	}
	delete(is, "blocked_until")
	pin, pins := is["pin"]
	_, strict := is["pin_strict"]
	switch {
	case len(is) == 1 && is["blocked"] == "true":
		return "block devices"
	case len(is) == 1 && is["blocked"] == "false":
		return "unblock devices"
	case pins && pin == "" && len(is) == 1:
		return "unpin devices"
	case pins && (len(is) == 1 || len(is) == 2 && strict):
		return "pin devices"
	}
	return "import devices"
}

// describeDevice compares two states of a record. Its Device is set even if nothing changed.
func describeDevice(topo *Topology, key DeviceKey, known bool, old, now row) Change {
	c := Change{Device: key}
	var d differ
	was, is := clusterOf(topo, old), clusterOf(topo, now)
	d.add("cluster", string(was), string(is))
	if old.cluster == now.cluster && known {
		d.add("origin", old.origin().String(), now.origin().String())
	}
	d.add("pin", pinOf(topo, old), pinOf(topo, now))
	d.add("pin_strict", boolText(old.flags&flagPinStrict != 0), boolText(now.flags&flagPinStrict != 0))
	d.add("blocked", boolText(old.flags&flagBlocked != 0), boolText(now.flags&flagBlocked != 0))
	d.add("blocked_until", numberText(uint32(old.blockedUntil)), numberText(uint32(now.blockedUntil)))
	d.fill(&c)
	blocked := now.flags&flagBlocked != 0
	switch {
	case effectOf(known, old, now) == EffectNone:
	case old.cluster != now.cluster && now.cluster == 0:
		c.Operation = "unassign device"
	case old.cluster != now.cluster || old.origin() != now.origin():
		c.Operation = "assign device"
	case blocked != (old.flags&flagBlocked != 0), old.blockedUntil != now.blockedUntil:
		c.Operation = "unblock device"
		if blocked {
			c.Operation = "block device"
		}
	case old.pin != now.pin && now.pin == 0:
		c.Operation = "unpin device"
	case old.pin != now.pin:
		c.Operation = "pin device"
	case !known:
		c.Operation = "add device"
	default:
		c.Operation = "change device"
	}
	return c
}

func clusterOf(topo *Topology, r row) ClusterName {
	if c := topo.ClusterByID(r.cluster); c != nil {
		return c.Name
	}
	return ""
}

// pinOf names the node that a device is pinned to. One that is gone has no name any more.
func pinOf(topo *Topology, r row) string {
	if r.pin == 0 {
		return ""
	}
	if c := topo.ClusterByID(r.cluster); c != nil {
		if n, ok := c.Node(r.pin); ok {
			return string(n.Name)
		}
	}
	return "node " + strconv.FormatUint(uint64(r.pin), 10)
}
