package connlog

import (
	"hash/maphash"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// maxEntries is the most entries of one device.
	maxEntries = 16
	// deviceBytes is about how much memory a device uses beside its entries: its place in the map and in the list, and garbage of the allocator.
	deviceBytes = 256
	// compared is how many devices are compared to find one to forget.
	compared = 5
	// fading is the age at which a device counts double.
	fading = 10 * time.Minute
)

// Log keeps the entries of one gateway. All methods may be called by any goroutine.
type Log struct {
	// Who needs both stores locks refusals first. Refusals and sessions have half of the memory each, because there are usually many more sessions.
	refusals, sessions store
}

// New returns a log that uses about this much memory.
func New(bytes int) *Log {
	l := &Log{}
	for i, s := range []*store{&l.refusals, &l.sessions} {
		*s = store{limit: bytes / 2, devices: map[uint64]*device{}, seed: maphash.MakeSeed(), crowds: map[place]*crowd{}, kinds: map[kind]*kind{}, random: rand.New(rand.NewPCG(1, uint64(i)))}
	}
	return l
}

// Add adds an entry, or counts it with an entry of the device that is alike. It reports whether the entry is new.
func (l *Log) Add(e Entry) bool { return len(l.AddAll([]Entry{e})) > 0 }

// AddAll does the same with several entries, which it changes, and returns those that are new. It takes the locks once, because a flood would pay for them
// each time.
func (l *Log) AddAll(entries []Entry) (fresh []*Entry) {
	l.refusals.mu.Lock()
	defer l.refusals.mu.Unlock()
	l.sessions.mu.Lock()
	defer l.sessions.mu.Unlock()
	for i := range entries {
		s := &l.sessions
		if entries[i].Event == Refused {
			s = &l.refusals
		}
		if s.add(&entries[i]) {
			fresh = append(fresh, &entries[i])
		}
	}
	return fresh
}

// store holds the entries of some devices.
type store struct {
	mu    sync.Mutex
	limit int // bytes
	used  int
	// devices are by the hash of their identity, which is quicker to find than the strings. Should two devices ever have the same, they share their
	// place, and their entries still tell them apart.
	devices map[uint64]*device
	seed    maphash.Seed
	all     []candidate // the same devices, to choose among
	spare   *device     // a forgotten one, so that a flood makes no garbage; may be nil
	crowds  map[place]*crowd
	kinds   map[kind]*kind // of records
	random  *rand.Rand
}

// identity tells devices apart. A connection without a CONNECT only has an address.
type identity struct {
	key, client string
	source      netip.Addr // only without key and client
}

// crowd are devices that came from one address in the same minute. A flood makes a large one, so the devices of a flood are the first to be forgotten,
// and not those that came from the same address before it.
type crowd struct {
	place   place
	devices int
}

type place struct {
	source netip.Addr // of an IPv6 address only the network, which one subscriber has
	minute int64
}

type device struct {
	hash    uint64 // of its identity
	at      int    // index in store.all
	bytes   int
	entries []record // the latest at the end
}

// candidate has what decides whether a device is forgotten. It lies apart from the device, because most candidates stay and are not looked at.
type candidate struct {
	device *device
	crowd  *crowd
	last   int64 // Unix time in seconds
}

func identityOf(e *Entry) identity {
	if e.Key == "" && e.ClientID == "" {
		return identity{source: e.Source.Addr()}
	}
	return identity{key: e.Key, client: e.ClientID}
}

func placeOf(e *Entry) place {
	a := e.Source.Addr().Unmap()
	if a.Is6() {
		p, _ := a.Prefix(64) // the length is right
		a = p.Addr()
	}
	return place{source: a, minute: e.Last.Unix() / 60}
}

// add needs the lock.
func (s *store) add(e *Entry) (isNew bool) {
	e.Count = max(e.Count, 1)
	hash := maphash.Comparable(s.seed, identityOf(e))
	d := s.devices[hash]
	if d == nil {
		d = s.newDevice(hash)
	}
	c := &s.all[d.at]
	s.join(c, placeOf(e))
	c.last = e.Last.Unix()
	before := d.bytes
	isNew = d.add(e, s.kindOf(e))
	s.used += d.bytes - before
	for s.used > s.limit && len(s.all) > 1 {
		s.forgetOne(e.Last)
	}
	return isNew
}

func (s *store) newDevice(hash uint64) *device {
	d := s.spare
	if s.spare = nil; d == nil {
		d = &device{}
	}
	d.hash, d.at, d.bytes = hash, len(s.all), deviceBytes
	s.devices[hash], s.all = d, append(s.all, candidate{device: d})
	s.used += d.bytes
	return d
}

// add adds an entry at the end, with the count of the one that it replaces.
func (d *device) add(e *Entry, k *kind) (isNew bool) {
	if e.Event == Ended && e.Username == "" { // sessions do not keep it
		for i := len(d.entries) - 1; i >= 0 && e.Username == ""; i-- {
			if e.Cluster == "" || d.entries[i].cluster == e.Cluster { // another tenant may use the same key
				e.Username = d.entries[i].username
			}
		}
	}
	i := slices.IndexFunc(d.entries, func(o record) bool { return o.alike(e, k) })
	isNew = i < 0
	switch {
	case !isNew:
		e.First, e.Count = time.Unix(0, d.entries[i].first), e.Count+d.entries[i].count
	case len(d.entries) == maxEntries:
		i = 0
	}
	r := newRecord(e, k)
	if i >= 0 {
		d.bytes -= d.entries[i].size()
		if !isNew {
			r.inheritMarks(&d.entries[i])
			r.inherited = d.entries[i].inherited
		}
		copy(d.entries[i:], d.entries[i+1:])
		d.entries[len(d.entries)-1] = r
	} else {
		d.entries = append(d.entries, r)
	}
	d.bytes += r.size()
	return isNew
}

// join moves a device to the crowd of this place.
func (s *store) join(d *candidate, at place) {
	if d.crowd != nil {
		if d.crowd.place == at {
			return
		}
		s.leave(d.crowd)
	}
	c := s.crowds[at]
	if c == nil {
		c = &crowd{place: at}
		s.crowds[at] = c
	}
	c.devices++
	d.crowd = c
}

func (s *store) leave(c *crowd) {
	if c.devices--; c.devices == 0 {
		delete(s.crowds, c.place)
	}
}

// forgetOne drops the device that is missed least among a few: one of a large crowd, or an old one.
func (s *store) forgetOne(now time.Time) {
	var worst candidate
	var most float64
	for range compared {
		c := s.all[s.random.IntN(len(s.all))]
		age := time.Duration(now.Unix()-c.last) * time.Second
		if weight := float64(c.crowd.devices) * (1 + float64(age)/float64(fading)); worst.device == nil || weight > most {
			worst, most = c, weight
		}
	}
	s.leave(worst.crowd)
	d, end := worst.device, len(s.all)-1
	delete(s.devices, d.hash)
	s.all[d.at] = s.all[end]
	s.all[d.at].device.at = d.at
	s.all[end], s.all = candidate{}, s.all[:end]
	s.used -= d.bytes
	if cap(d.entries) == 1 { // more would be memory that nobody counts
		clear(d.entries)
		d.entries, s.spare = d.entries[:0], d
	}
}
