package fsm

import "slices"

// Holding is what the tables know about the state that brokers hold for one device. A record has one for each tenant
// that uses its key.
type Holding struct {
	Device
	// Slot is 0 for the record's own device. For another tenant, Device has only its key, home and fingerprint.
	Slot    int
	Session StoredSession // zero unless its place carries sessions
	// Noted is the place of a persistent session that is not carried, zero if none is noted. It goes before a presumed one.
	Noted Place

	entry StoredSession // as stored
}

// IsPersistent reports whether a gateway has seen the device with a persistent session.
func (h *Holding) IsPersistent() bool {
	return h.Noted.Cluster != 0 || h.Session.At.Cluster != 0 && !h.Session.Clean && !h.Session.Presumed
}

// FilterSet returns a number that is the same for devices whose noted filters differ only in their own names.
func (h *Holding) FilterSet() uint64 { return uint64(h.entry.set) }

// HasAllFilters reports whether all subscriptions of the device are noted, or completed by stated ones.
func (t *Topology) HasAllFilters(h *Holding) bool {
	s := &h.Session
	if h.Noted != (Place{}) {
		s = &h.entry
	}
	if s.Complete || s.Clean {
		return !s.Clean // nobody notes the filters of a clean session
	}
	stated := t.statedAt(s.At)
	if len(stated) == 0 || s.gap {
		return false
	}
	// The tables have no client identifiers, so the key stands in for one. Only special keys can misfit a template.
	if !slices.ContainsFunc([]byte(h.Key), func(b byte) bool { return b == '+' || b == '#' || b == '$' || b == 0 }) {
		return true
	}
	_, all := addStated(nil, stated, SessionOwner{Key: h.Key, ClientID: string(h.Key)})
	return all
}

// ListFilters returns the noted filters of a device, and those stated for a cluster. The tables have no client
// identifiers: unless it is the key, a noted one appears as "{client_id}".
func (t *Tables) ListFilters(h *Holding, stated ClusterID) (filters []string) {
	topo, owner := t.Topology(), SessionOwner{Key: h.Key, ClientID: clientIDPlaceholder}
	if topo.Settings.Identity == clientIDPlaceholder {
		owner.ClientID = string(h.Key)
	}
	set, _ := t.rows.Load().sessions.findSet(h.entry.set)
	list := set.withSerials(h.entry.serials).expand(owner)
	list, _ = addStated(list, topo.statedAt(Place{Cluster: stated}), owner)
	for _, sub := range list {
		if !sub.isCancelled() {
			filters = append(filters, sub.Filter)
		}
	}
	return filters
}

// EachHolding visits the holdings of the records that a filter takes, until visit returns false. It holds no lock
// meanwhile. The holding and its key are valid until visit returns. The order is roughly that of [Tables.Devices].
func (t *Tables) EachHolding(f DeviceFilter, visit func(*Holding) bool) {
	topo, h := t.Topology(), new(Holding)
	t.eachRow(func(key DeviceKey, r row) bool {
		return !f.match(bytesOf(key), r) || topo.visitHoldings(key, &r, h, visit)
	})
}

// VisitHoldings is EachHolding for one key. It reports whether the key has a record.
func (t *Tables) VisitHoldings(key DeviceKey, visit func(*Holding) bool) bool {
	r, found := t.rows.Load().get(key)
	if found {
		t.Topology().visitHoldings(key, &r, new(Holding), visit)
	}
	return found
}

func (t *Topology) visitHoldings(key DeviceKey, r *row, h *Holding, visit func(*Holding) bool) bool {
	for slot := range 1 + r.others.Len() {
		if h.Device = r.device(key); slot > 0 {
			home := r.others.at(slot - 1)
			if home.Cluster == 0 {
				continue
			}
			h.Device = Device{Key: key, Cluster: home.Cluster, Origin: OriginPlaced, Binding: home.Node, Tenant: home.Tenant}
		}
		h.Slot, h.entry, h.Session, h.Noted = slot, r.sessions.at(slot), StoredSession{}, Place{}
		if t.carrying > 0 || !h.entry.notesOnly {
			h.Session = t.sessionAt(r, slot)
		}
		if h.entry.notesOnly && !h.entry.Clean && (h.Session.At.Cluster == 0 || h.Session.Presumed && h.Binding == 0) {
			h.Noted = h.entry.At
		}
		if !visit(h) {
			return false
		}
	}
	return true
}
