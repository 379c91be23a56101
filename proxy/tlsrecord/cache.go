package tlsrecord

import "slices"

// maxCached bounds the memory of a cache and the time of a sweep. Further connections expand a key for each record.
const maxCached = 1 << 15

// Cache lets the busy connections of one goroutine keep their ciphers. The ciphers of AES-GCM take five times the
// memory of the rest of a Conn, and about a microsecond to rebuild. The zero value is ready.
type Cache struct {
	// ScheduleSweep, if set, asks the owner to call Sweep once, after the time that makes a connection idle.
	ScheduleSweep func()

	conns  []*Conn
	record [maxRecordBytes]byte // the one that is being sent
}

// noteUse is called after a connection has used a cipher.
func (k *Cache) noteUse(c *Conn) {
	c.used = true
	switch {
	case c.cached:
	case len(k.conns) == maxCached:
		c.dropCiphers()
	default:
		c.cached = true
		if k.conns = append(k.conns, c); len(k.conns) == 1 && k.ScheduleSweep != nil {
			k.ScheduleSweep()
		}
	}
}

// Sweep drops the ciphers of the connections that had no record since the last sweep.
func (k *Cache) Sweep() {
	k.conns = slices.DeleteFunc(k.conns, func(c *Conn) bool {
		if c.cached, c.used = c.used, false; !c.cached {
			c.dropCiphers()
		}
		return !c.cached
	})
	if len(k.conns) == 0 {
		k.conns = nil
	} else if k.ScheduleSweep != nil {
		k.ScheduleSweep()
	}
}

func (c *Conn) dropCiphers() { c.in.cipher, c.out.cipher = nil, nil }
