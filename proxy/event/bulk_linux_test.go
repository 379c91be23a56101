package event

import "testing"

func acceptPair(t *testing.T) (from, to *Conn) {
	g, err := New(Options{Loops: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	accepted := make(chan *Conn, 2)
	_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) { accepted <- c })
	dial(t, addr)
	dial(t, addr)
	return wait(t, accepted, "a connection"), wait(t, accepted, "a connection")
}

// TestBulkBufferFitsTheDestination writes to a peer that never reads. The socket must take each longer buffer whole.
func TestBulkBufferFitsTheDestination(t *testing.T) {
	for size := 4 << 10; size < 200<<10; size += 7 << 10 {
		from, to := acceptPair(t)
		if _, err := to.ShrinkSendBuffer(size); err != nil {
			t.Fatal(err)
		}
		on(t, to.Loop(), func() {
			buffer := from.BulkBuffer(to)
			if size >= bulkBytes && len(buffer) != bulkBytes {
				t.Errorf("an empty send buffer of %d bytes gets only %d", size, len(buffer))
			}
			for to.Write(buffer) == nil && to.Held() == 0 {
				buffer = from.BulkBuffer(to)
			}
			if to.Err() != nil || len(buffer) != BufferBytes {
				t.Errorf("send buffer %d: %d of %d bytes are held, %v", size, to.Held(), len(buffer), to.Err())
			}
		})
	}
}

func TestBulkBufferNeedsBareSockets(t *testing.T) {
	for name, change := range map[string]func(from, to *Conn){
		"layer on the source":      func(from, _ *Conn) { from.Wrap(from.Lower()) },
		"layer on the destination": func(_, to *Conn) { to.Wrap(to.Lower()) },
		"closed destination":       func(_, to *Conn) { to.Close() },
	} {
		from, to := acceptPair(t)
		on(t, to.Loop(), func() {
			change(from, to)
			if n := len(from.BulkBuffer(to)); n != BufferBytes {
				t.Errorf("%s: %d bytes", name, n)
			}
		})
	}
}
