package event

// table finds a connection by its slot. A slot is used again, the generation of a connection never within 2^32: an event of
// a connection that is gone finds another generation and is dropped.
type table struct {
	pages []*[512]*Conn
	// free is a stack of unused slots. It has pages too, because a slice of a million would pause the loop when it grows.
	free  []*[512]uint32
	freed uint32
	used  uint32
	gen   uint32
}

func (t *table) add(c *Conn) {
	if t.freed > 0 {
		t.freed--
		c.slot = t.free[t.freed/512][t.freed%512]
	} else {
		if t.used%512 == 0 {
			t.pages = append(t.pages, new([512]*Conn))
		}
		c.slot = t.used
		t.used++
	}
	if t.gen++; t.gen == 0 { // 0 is for what is not a connection
		t.gen++
	}
	c.gen = t.gen
	t.set(c.slot, c)
}

func (t *table) remove(c *Conn) {
	t.set(c.slot, nil)
	t.freeSlot(c.slot)
}

func (t *table) freeSlot(slot uint32) {
	if int(t.freed/512) == len(t.free) {
		t.free = append(t.free, new([512]uint32))
	}
	t.free[t.freed/512][t.freed%512] = slot
	t.freed++
}

// set changes what a slot that is not free has.
func (t *table) set(slot uint32, c *Conn) { t.pages[slot/512][slot%512] = c }

func (t *table) find(slot, gen uint32) *Conn {
	if slot >= t.used {
		return nil
	}
	if c := t.pages[slot/512][slot%512]; c != nil && c.gen == gen {
		return c
	}
	return nil
}

func (t *table) each(f func(*Conn)) {
	for _, page := range t.pages {
		for _, c := range page {
			if c != nil {
				f(c)
			}
		}
	}
}
