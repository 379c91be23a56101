package fsm

import "strings"

// Day counts days as the gateways agree on them. The leader advances it, at most once in 24 hours of its monotonic clock, so no clock that
// is wrong makes anything expire. It wraps after 179 years.
type Day uint16

// since is the number of days from d to today.
func (d Day) since(today Day) int { return int(today - d) }

// Defaults and bounds of expiry.
const (
	DefaultExpireDays   = 30
	DefaultExpirePerDay = 100_000
	MaxExpireDays       = 10_000
)

// ExpirySettings say when the binding of a device that no session confirms goes. The record goes with it if nothing else is in it: no
// assignment, no pin, no block. The zero value is the default.
type ExpirySettings struct {
	Days   uint32 `cbor:"1,keyasint,omitempty"` // unseen days before a binding goes; 0: DefaultExpireDays
	Never  bool   `cbor:"2,keyasint,omitempty"`
	PerDay uint32 `cbor:"3,keyasint,omitempty"` // bindings that go in one day at most; 0: DefaultExpirePerDay
}

// After returns after how many days without a session a binding goes; ok false: never.
func (s ExpirySettings) After() (days int, ok bool) {
	if s.Days == 0 {
		return DefaultExpireDays, !s.Never
	}
	return int(s.Days), !s.Never
}

// Cap returns how many bindings may go in one day.
func (s ExpirySettings) Cap() int {
	if s.PerDay == 0 {
		return DefaultExpirePerDay
	}
	return int(s.PerDay)
}

// ExpiryChange changes ExpirySettings. Nil fields stay.
type ExpiryChange struct {
	Days   *uint32 `cbor:"1,keyasint,omitempty"`
	Never  *bool   `cbor:"2,keyasint,omitempty"`
	PerDay *uint32 `cbor:"3,keyasint,omitempty"`
}

func (c *ExpiryChange) validate() error {
	switch {
	case c == nil:
	case c.Days != nil && *c.Days > MaxExpireDays:
		return invalid("expiry.days", "must be 0 to %d", MaxExpireDays)
	case c.PerDay != nil && *c.PerDay > 1<<30:
		return invalid("expiry.per_day", "must be 0 to %d", 1<<30)
	}
	return nil
}

func (s *ExpirySettings) change(c *ExpiryChange) {
	if c == nil {
		return
	}
	if c.Days != nil {
		s.Days = *c.Days
	}
	if c.Never != nil {
		s.Never = *c.Never
	}
	if c.PerDay != nil {
		s.PerDay = *c.PerDay
	}
}

// AdvanceDay begins the next day. Its proposer names the day that it saw, so that two of them advance it once.
type AdvanceDay struct {
	From Day `cbor:"1,keyasint"`
}

// Seen confirms bindings: the devices have live sessions where they are bound. What is not there is passed over.
type Seen struct {
	Keys []DeviceKey `cbor:"1,keyasint"`
}

// Expire takes the bindings of devices away that nobody has seen for the time of the settings. Each is judged again when it is applied; what may
// stay, and what is over the day's cap, stays.
type Expire struct {
	Keys []DeviceKey `cbor:"1,keyasint"`
}

// Validate implements Command.
func (c *AdvanceDay) Validate() error { return nil }

// Validate implements Command.
func (c *Seen) Validate() error { return checkKeys(c.Keys) }

// Validate implements Command.
func (c *Expire) Validate() error { return checkKeys(c.Keys) }

func (t *Tables) applyAdvanceDay(index uint64, c *AdvanceDay) Result {
	topo := t.topo.Load()
	if topo.Day == c.From {
		next := topo.edit(index)
		next.Day++
		next.expired = 0
		t.topo.Store(next)
	}
	return Result{}
}

func (t *Tables) applySeen(c *Seen) Result {
	today := t.topo.Load().Day
	var res Result
	for _, key := range c.Keys {
		r, ok := t.devices.get(key)
		if !ok || r.binding == 0 && r.others == "" || r.seen == today {
			continue
		}
		r.setSeen(today) // and no new version: an operator's conditional write must not fail because the device is alive
		t.devices.put(key, r)
		res.Touched++
	}
	return res
}

func (t *Tables) applyExpire(index uint64, c *Expire) Result {
	topo := t.topo.Load()
	room := topo.Settings.Expiry.Cap() - int(topo.expired)
	var res Result
	for _, key := range c.Keys {
		r, ok := t.devices.get(key)
		if !ok || !topo.expires(r) {
			continue
		}
		if res.Touched >= room {
			break
		}
		res.Touched++
		if r.disposable() {
			t.counts.leave(&r)
			t.counts.noteExpiry(&r)
			t.devices.remove(key)
			continue
		}
		r.binding, r.version = 0, index
		r.sessions = r.sessions.with(0, StoredSession{})
		r.setSeen(0)
		t.devices.put(key, r)
	}
	if res.Touched > 0 {
		next := topo.edit(index)
		next.expired += uint32(res.Touched)
		t.topo.Store(next)
	}
	return res
}

// expires reports whether the row's binding is due. A device that was moved and has not connected since has none, and its record is due when its binding
// would have been.
func (t *Topology) expires(r row) bool {
	days, ok := t.Settings.Expiry.After()
	bound := r.binding != 0 || r.moved.Stage > StageListed && r.disposable()
	return ok && bound && r.seen.since(t.Day) > days
}

// disposable reports whether the record holds nothing but where the device was led.
func (r row) disposable() bool {
	return r.origin() == OriginPlaced && r.pin == 0 && r.flags&flagBlocked == 0
}

// Expired returns up to limit keys whose bindings are due, and how many of today's cap are left. It looks at the whole table, a piece at a time,
// and may miss what changes meanwhile.
func (t *Tables) Expired(limit int) (keys []DeviceKey, room int) {
	topo := t.topo.Load()
	room = max(0, topo.Settings.Expiry.Cap()-int(topo.expired))
	limit = min(limit, room)
	if _, ok := topo.Settings.Expiry.After(); !ok || limit == 0 {
		return nil, room
	}
	t.eachRow(func(key DeviceKey, r row) bool {
		if topo.expires(r) {
			keys = append(keys, DeviceKey(strings.Clone(string(key))))
		}
		return len(keys) < limit
	})
	return keys, room
}
