package fsm

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"unsafe"
)

// DeviceFilter chooses devices for a listing. The zero value chooses all.
type DeviceFilter struct {
	Prefix   DeviceKey
	Contains DeviceKey // anywhere in the key
	Cluster  ClusterID // 0: any
	Node     NodeID    // pinned to it, or bound to it without a pin; 0: any
	Blocked  *bool
	Moved    MoveID    // has the mark of this move; 0: any
	Stage    MoveStage // of the move that it has the mark of; 0: any
}

func (f DeviceFilter) match(key []byte, r row) bool {
	return (f.Cluster == 0 || r.cluster == f.Cluster) &&
		(f.Node == 0 || r.pin == f.Node || r.pin == 0 && r.binding == f.Node) &&
		(f.Moved == 0 || r.moved.By == f.Moved) && (f.Stage == 0 || r.moved.Stage == f.Stage) &&
		(f.Blocked == nil || *f.Blocked == (r.flags&flagBlocked != 0)) &&
		bytes.HasPrefix(key, bytesOf(f.Prefix)) && bytes.Contains(key, bytesOf(f.Contains))
}

// scanRows bounds how many rows one listing looks at, give or take a page.
const scanRows = 200_000

// Devices lists up to limit devices behind the key after, in an order that is the same on every gateway and at all times: that of the keys'
// hashes, which looks like none. next is the cursor for the page that follows, empty at the end; it need not be a device any more. A page may be
// shorter than limit, even empty, and still have a next when a filter leaves much out: every filter, Prefix too, is a scan. A limit below 1
// counts as 1. Devices written or removed between two pages are in the listing or not; all others are in it once.
func (t *Tables) Devices(after DeviceKey, limit int, f DeviceFilter) (page []Device, next DeviceKey) {
	limit = max(limit, 1) // a page that cannot move the cursor would never end
	s := scan{table: t.rows.Load()}
	if after != "" {
		s.seek(after)
	}
	for seen := 0; s.load(); {
		s.sort(f.match)
		for _, it := range s.items {
			if len(page) == limit {
				return page, page[limit-1].Key
			}
			if page == nil { // a move lists millions, and growing each page would multiply the garbage
				page = make([]Device, 0, min(limit, MaxBatch, t.Len()))
			}
			r, _ := decodeRecord(s.page.record(it.at), false)
			page = append(page, r.device(DeviceKey(recordKey(s.page.record(it.at)))))
		}
		seen += s.page.n()
		if seen < scanRows || s.ended {
			continue
		}
		if last := s.last(); last != "" {
			return page, last
		}
	}
	return page, ""
}

// eachRow calls visit with every row until it says no. It holds no lock meanwhile, and what changes meanwhile is visited or not. The key is valid until
// visit returns.
func (t *Tables) eachRow(visit func(DeviceKey, row) bool) {
	for s := (scan{table: t.rows.Load()}); s.load(); {
		for i := range s.page.n() {
			b := s.page.record(i)
			r, _ := recordRow(b)
			if !visit(keyIn(b), r) {
				return
			}
		}
	}
}

// EachKey calls visit with the key of every device, and holds no lock meanwhile. The key is valid until visit returns.
func (t *Tables) EachKey(visit func(DeviceKey)) {
	for s := (scan{table: t.rows.Load()}); s.load(); {
		for i := range s.page.n() {
			visit(keyIn(s.page.record(i)))
		}
	}
}

// keyIn returns the key of a record without copying it.
func keyIn(record []byte) DeviceKey {
	key := recordKey(record)
	return DeviceKey(unsafe.String(unsafe.SliceData(key), len(key)))
}

// scan goes through a table in the order of the keys' hashes and, where those are equal, of the keys. It holds a shard's read lock only to copy a
// page, so rows may come and go meanwhile, and pages be divided: it keeps its place as a hash.
type scan struct {
	table *deviceTable
	from  uint64 // hash where the next page begins
	ended bool   // the page is the last
	page  page   // a copy
	items []scanItem
	order []uint64 // of sortItems

	after DeviceKey // rows up to this one, in order, are left out of the first page
	begin uint64    // its hash
}

type scanItem struct {
	hash uint64
	at   int
}

// seek begins behind a key.
func (s *scan) seek(after DeviceKey) {
	s.after, s.begin = after, s.table.key.of(bytesOf(after))
	s.from = s.begin
}

// load copies the next page.
func (s *scan) load() bool {
	if s.ended {
		return false
	}
	if s.page != nil {
		s.after = ""
	}
	in := &s.table.shards[s.from>>shardShift]
	in.mu.RLock()
	p := in.pages[index(s.from, in.depth)]
	s.page = append(s.page[:0], p...)
	depth := p.depth()
	in.mu.RUnlock()
	end := s.from | (1<<(shardShift-depth) - 1)
	s.from, s.ended = end+1, end == math.MaxUint64
	return true
}

// sort puts the rows of the page that want takes in order, all of them for nil.
func (s *scan) sort(want func(key []byte, r row) bool) {
	s.items = s.items[:0]
	for i := range s.page.n() {
		b := s.page.record(i)
		key := recordKey(b)
		if want != nil {
			if r, _ := decodeRecord(b, false); !want(key, r) {
				continue
			}
		}
		if it := (scanItem{s.table.key.of(key), i}); s.behind(it) {
			s.items = append(s.items, it)
		}
	}
	s.sortItems()
}

// sortItems sorts by hash and key. The hashes of a page have their first bits in common, at least those of the shard, which leaves room in a number for a
// row's place in a page that is not far beyond its size: numbers are sorted much faster.
func (s *scan) sortItems() {
	const most = 1 << shardBits
	s.order = s.order[:0]
	if len(s.items) <= most {
		for i, it := range s.items {
			s.order = append(s.order, it.hash<<shardBits|uint64(i))
		}
	}
	slices.Sort(s.order)
	for i := range s.order {
		if i > 0 && s.order[i]>>shardBits == s.order[i-1]>>shardBits { // equal hashes: the keys decide
			s.order = s.order[:0]
			break
		}
	}
	if len(s.order) == len(s.items) {
		n := len(s.items)
		for _, o := range s.order {
			s.items = append(s.items, s.items[o%most])
		}
		s.items = s.items[:copy(s.items, s.items[n:])]
		return
	}
	slices.SortFunc(s.items, func(a, b scanItem) int {
		if c := cmp.Compare(a.hash, b.hash); c != 0 {
			return c
		}
		return bytes.Compare(recordKey(s.page.record(a.at)), recordKey(s.page.record(b.at)))
	})
}

// behind reports whether a row comes behind after.
func (s *scan) behind(it scanItem) bool {
	if s.after == "" {
		return true
	}
	return it.hash > s.begin || it.hash == s.begin && string(recordKey(s.page.record(it.at))) > string(s.after)
}

// last returns the last key of the page, wanted or not, empty if there is none behind after.
func (s *scan) last() DeviceKey {
	s.sort(nil)
	if len(s.items) == 0 {
		return ""
	}
	return DeviceKey(recordKey(s.page.record(s.items[len(s.items)-1].at)))
}
