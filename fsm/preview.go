package fsm

// Effect is what a DeviceChange does to a record.
type Effect uint8

// The effects.
const (
	EffectNone    Effect = iota // the record says the same already
	EffectNew                   // there was no record
	EffectMoved                 // the device belongs to another cluster
	EffectChanged               // anything else: pin, block, or an assignment where the policy had placed the device
)

// Preview says what [PutDevices] would do with one change now, and changes nothing. The error is the refusal.
func (t *Tables) Preview(ch *DeviceChange) (Effect, error) {
	_, effect, err := t.previewRow(ch, nil)
	return effect, err
}

// previewRow returns the row after a change. Rows in pending take the place of the stored ones.
func (t *Tables) previewRow(ch *DeviceChange, pending map[DeviceKey]row) (row, Effect, error) {
	if !ch.Key.Valid() {
		return row{}, EffectNone, NewError(CodeInvalid, "key", "is not a device key")
	}
	old, known := pending[ch.Key]
	if !known {
		old, known = t.rows.Load().get(ch.Key)
	}
	r, refused := changeRow(t.Topology(), old, ch, 0)
	if refused.Code != CodeOK {
		return row{}, EffectNone, refused.Err()
	}
	return r, effectOf(known, old, r), nil
}

// Draft previews changes that build on each other, and leaves the tables alone. It is for one goroutine.
type Draft struct {
	tables *Tables
	rows   map[DeviceKey]row
}

// NewDraft returns a draft without changes.
func (t *Tables) NewDraft() *Draft { return &Draft{t, map[DeviceKey]row{}} }

// Put is [Tables.Preview] after the changes that the draft has accepted so far.
func (d *Draft) Put(ch *DeviceChange) (Effect, error) {
	_, effect, err := d.Try(ch, true)
	return effect, err
}

// Try is [Draft.Put] that also returns the record after the change. The draft remembers the change only with keep.
func (d *Draft) Try(ch *DeviceChange, keep bool) (Device, Effect, error) {
	r, effect, err := d.tables.previewRow(ch, d.rows)
	if err == nil && keep {
		d.rows[ch.Key] = r
	}
	return r.device(ch.Key), effect, err
}

// Has reports whether the draft has accepted a change of a device.
func (d *Draft) Has(key DeviceKey) bool {
	_, ok := d.rows[key]
	return ok
}

// Len is the number of devices with a change.
func (d *Draft) Len() int { return len(d.rows) }

// effectOf compares a record before and after a change; known tells whether there was one.
func effectOf(known bool, old, now row) Effect {
	switch {
	case !known:
		return EffectNew
	case now.cluster != old.cluster:
		return EffectMoved
	case now != old:
		return EffectChanged
	}
	return EffectNone
}
