package fsm

// refuseItem is a refusal about one element of a batch.
func refuseItem(i int, code Code, field, message string) Result {
	return Result{Code: code, Field: field, Item: i, Message: message}
}

// applyPutDevices also tells the tally, which may be nil, what becomes of each device.
func (t *Tables) applyPutDevices(index uint64, c *PutDevices, tally *deviceTally) Result {
	var order CloseOrder
	if c.Close != nil {
		order = *c.Close
	}
	if !order.Mode.Valid() {
		return refusal(NewError(CodeInvalid, "close.mode", "is not known"))
	}
	topo, repinned := t.topo.Load(), false
	pending := make(map[DeviceKey]row, len(c.Changes)) // computed but not yet written: a later element of the batch sees it
	for i := range c.Changes {
		ch := &c.Changes[i]
		old, known := pending[ch.Key]
		if !known {
			old, known = t.devices.get(ch.Key)
		}
		if !ch.Key.Valid() {
			return refuseItem(i, CodeInvalid, "key", "is not a device key")
		}
		if stale(ch.IfVersion, old.version) {
			return conflict(ch.IfVersion, i)
		}
		r, refused := changeRow(topo, old, ch, i)
		if refused.Code != CodeOK {
			return refused
		}
		tally.put(ch, known, old, r)
		repinned = repinned || r.pin != old.pin
		topo.keepSessions(&old, &r, 0)
		r.setClose(order)
		r.version = index
		pending[ch.Key] = r
	}
	for i := range c.Changes { // in the order of the batch: a map's own order is not the same everywhere
		key := c.Changes[i].Key
		r := pending[key]
		t.counts.leave(&r)
		pending[key] = r // in case the batch has it again
		t.devices.put(key, r)
	}
	if order.Mode != CloseNextConnect || repinned {
		t.noteCloseOrder(index)
	}
	return Result{Version: index}
}

// changeRow returns the row after the operator's change, or the refusal.
func changeRow(topo *Topology, r row, ch *DeviceChange, item int) (row, Result) {
	if ch.Cluster != nil {
		var id ClusterID
		if *ch.Cluster != "" {
			cluster := topo.Cluster(*ch.Cluster)
			if cluster == nil {
				return r, refuseItem(item, CodeInvalid, "cluster", "no such cluster")
			}
			id = cluster.ID
		}
		if id != r.cluster {
			r.pin, r.binding = 0, 0
			r.setSeen(0)
			r.setFlag(flagPinStrict, false)
		}
		r.cluster = id
		r.setOrigin(OriginAssigned)
		if id == 0 {
			r.setOrigin(OriginNone)
		}
	}
	if ch.Pin != nil {
		r.pin = 0
		if *ch.Pin == "" {
			r.setFlag(flagPinStrict, false)
		} else {
			cluster := topo.ClusterByID(r.cluster)
			if cluster == nil {
				return r, refuseItem(item, CodeInvalid, "pin", "a device without a cluster cannot be pinned to a node")
			}
			node, ok := cluster.NodeByName(*ch.Pin)
			if !ok {
				return r, refuseItem(item, CodeInvalid, "pin", "no such node in the device's cluster")
			}
			r.pin = node.ID
		}
	}
	if ch.PinStrict != nil {
		if *ch.PinStrict && r.pin == 0 {
			return r, refuseItem(item, CodeInvalid, "pin_strict", "needs a pin")
		}
		r.setFlag(flagPinStrict, *ch.PinStrict)
	}
	if ch.Blocked != nil {
		// A block never shortens an earlier one: a timed block of many devices must not free a stolen one.
		switch {
		case !*ch.Blocked, ch.BlockedUntil == 0:
			r.blockedUntil = 0
		case r.flags&flagBlocked == 0, r.blockedUntil != 0:
			r.blockedUntil = max(r.blockedUntil, ch.BlockedUntil)
		}
		r.setFlag(flagBlocked, *ch.Blocked)
	}
	return r, Result{}
}

func (t *Tables) applyRemoveDevices(c *RemoveDevices, tally *deviceTally) Result {
	for i, key := range c.Keys {
		r, ok := t.devices.get(key)
		if !ok {
			return refuseItem(i, CodeNotFound, "key", "no such device")
		}
		if stale(c.IfVersion, r.version) {
			return conflict(c.IfVersion, i)
		}
		tally.remove(key, r)
	}
	for _, key := range c.Keys {
		if r, _ := t.devices.get(key); r.moved.By != 0 {
			t.counts.leave(&r)
		}
		t.devices.remove(key)
	}
	return Result{}
}
