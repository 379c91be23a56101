package fsm

import (
	"context"
	"math"
	"slices"
	"sync"
)

// UnixTime is a time in seconds since 1970. The tables read no clock: the gateway that proposes a command supplies it.
type UnixTime uint32

// EndBlocks lifts blocks whose time is over. The leader proposes it. It skips a device that an operator has blocked
// again meanwhile, and unlike an operator's change it leaves a device in its move.
type EndBlocks struct {
	Keys []DeviceKey `cbor:"1,keyasint"`
	Now  UnixTime    `cbor:"2,keyasint"`
}

// Kind implements Command.
func (*EndBlocks) Kind() Kind { return KindEndBlocks }

func (*EndBlocks) features() Features { return Level7 }

// Validate implements Command.
func (c *EndBlocks) Validate() error { return (&RemoveDevices{Keys: c.Keys}).Validate() }

func (c *PutDevices) features() Features {
	if slices.ContainsFunc(c.Changes, func(ch DeviceChange) bool { return ch.BlockedUntil != 0 }) {
		return Level7
	}
	return FeaturesFirst
}

func (t *Tables) applyEndBlocks(index uint64, c *EndBlocks) Result {
	for _, key := range c.Keys {
		r, _ := t.devices.get(key)
		if r.blockedUntil == 0 || r.blockedUntil > c.Now {
			continue
		}
		r.blockedUntil, r.version = 0, index
		r.setFlag(flagBlocked, false)
		r.setClose(CloseOrder{})
		if r == (row{version: index}) { // the record existed only for the block
			t.devices.remove(key)
		} else {
			t.devices.put(key, r)
		}
	}
	return Result{}
}

// BlockIsOver reports whether the record has a block whose time is over. Without a leader, nobody removes it.
func (d *Device) BlockIsOver(now UnixTime) bool { return d.BlockedUntil != 0 && d.BlockedUntil <= now }

// timedBlocks is an index of the rows whose block has an end. It follows from the rows, so snapshots do not store it.
type timedBlocks struct {
	mu       sync.Mutex
	ends     map[DeviceKey]UnixTime
	earliest UnixTime // no block ends before it
}

func (b *timedBlocks) replaceEnd(key DeviceKey, old, now UnixTime) {
	if old == now {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if now == 0 {
		delete(b.ends, key)
		return
	}
	if b.ends == nil {
		b.ends = map[DeviceKey]UnixTime{}
	}
	b.ends[DeviceKey(bytesOf(key))] = now // a copy, because key may point into a buffer
	b.earliest = min(b.earliest, now)
}

// WaitTimedBlocks returns as soon as any block has an end, or with the context's error.
func (t *Tables) WaitTimedBlocks(ctx context.Context) error {
	return t.wait(ctx, func() bool {
		b := &t.rows.Load().blocks
		b.mu.Lock()
		defer b.mu.Unlock()
		return len(b.ends) > 0
	})
}

// ListOverdueBlocks returns up to limit devices whose block is over, in no order.
func (t *Tables) ListOverdueBlocks(now UnixTime, limit int) (keys []DeviceKey) {
	b := &t.rows.Load().blocks
	b.mu.Lock()
	defer b.mu.Unlock()
	if now < b.earliest {
		return nil
	}
	earliest := UnixTime(math.MaxUint32)
	for key, end := range b.ends {
		if earliest = min(earliest, end); end > now {
			continue
		}
		if keys = append(keys, key); len(keys) == limit {
			return keys
		}
	}
	b.earliest = earliest
	return keys
}
