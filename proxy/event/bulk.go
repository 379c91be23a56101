package event

// bulkBytes is the most that a loop reads at once.
const bulkBytes = 64 << 10

// BulkBuffer is Loop.Buffer for bytes that go from c straight to another connection. It is longer if the other socket
// has room for that, so a large transfer takes fewer system calls, and a slow reader still leaves little to hold.
//
// It costs a system call, so use it only after a read has filled its buffer.
func (c *Conn) BulkBuffer(to *Conn) []byte {
	if c.x != nil || to.x != nil || to.has(fClosed) { // layers keep the size of their records and frames
		return c.loop.Buffer()
	}
	// The kernel also charges its bookkeeping to the send buffer, and reserves half for it; see SO_SNDBUF in socket(7).
	return c.loop.buffer[:min(max(sysSendRoom(to.fd)/2, BufferBytes), bulkBytes)]
}
