package fsm

import "sort"

// Bounds of the recent batches. At 5,000 devices a second they cover about half a minute.
const (
	maxRecentBatches = 1024
	maxRecentBytes   = 4 << 20
)

// RecentBatch is a MoveDevices command that this gateway has applied lately. With its keys a gateway finds the sessions
// to close without a scan of all sessions. Recent batches are not replicated state: snapshots and checksums lack them.
type RecentBatch struct {
	Move   MoveID
	Index  uint64
	Millis int64 // Unix time on the leader
	Keys   []DeviceKey
	// OrdersBefore and OrdersAfter are CloseOrders around the batch. They are equal if it closes no sessions.
	OrdersBefore, OrdersAfter uint64
}

func (b *RecentBatch) countBytes() (n int) {
	const stringHeader = 16
	for _, key := range b.Keys {
		n += stringHeader + len(key)
	}
	return n
}

// recentBatches never changes an element of its list, because readers share the array.
type recentBatches struct {
	list    []RecentBatch
	bytes   int
	dropped int // bytes that the array still holds before the list
}

func (r *recentBatches) addBatch(b RecentBatch) {
	r.list, r.bytes = append(r.list, b), r.bytes+b.countBytes()
	for len(r.list) > maxRecentBatches || r.bytes > maxRecentBytes {
		n := r.list[0].countBytes()
		r.list, r.bytes, r.dropped = r.list[1:], r.bytes-n, r.dropped+n
	}
	if r.dropped > maxRecentBytes {
		r.list, r.dropped = append([]RecentBatch(nil), r.list...), 0
	}
}

// RecentBatches returns the last batches of all moves whose OrdersAfter is at least orders, oldest first. Older ones
// may be forgotten. The result is read-only.
func (t *Tables) RecentBatches(orders uint64) []RecentBatch {
	list := t.state.Load().batches
	return list[sort.Search(len(list), func(i int) bool { return list[i].OrdersAfter >= orders }):]
}
