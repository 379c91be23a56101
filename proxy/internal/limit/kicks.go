package limit

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	kickMemory  = 5 * time.Minute
	maxKicks    = 16 // of one client ID
	maxSuspects = 1000
)

// Kick is a short session that its broker or a newer session has ended.
type Kick struct {
	Remote       netip.AddrPort
	Began, Ended time.Time
}

// Suspect is a client ID whose sessions are ended again and again.
type Suspect struct {
	Client
	Kicks []Kick // the oldest first
}

// Kicks remembers suspects. Whether two devices fight shows only in the kicks of all gateways. Any goroutine may use it.
type Kicks struct {
	once  *buckets // client IDs with a recent kick, so that the restart of a broker makes no suspects
	noted chan struct{}

	mu       sync.Mutex
	suspects map[uint64]*Suspect
}

// NewKicks returns Kicks without suspects.
func NewKicks() *Kicks {
	return &Kicks{once: newBuckets(), noted: make(chan struct{}, 1), suspects: map[uint64]*Suspect{}}
}

// Note records that a session has ended against the will of its device.
func (k *Kicks) Note(c Client, began, now time.Time) {
	if c.ClientID == "" || now.Sub(began) > kickMemory {
		return
	}
	id := k.once.hashClientID(uint64(c.Cluster), &c)
	if k.once.addDebt(now, id, kickMemory, kickMemory) == 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.suspects[id]
	if s == nil {
		makeRoom(k.suspects, maxSuspects, (*Suspect).weighEvidence)
		s = &Suspect{Client: c}
		k.suspects[id] = s
	}
	s.Kicks = append(s.Kicks[max(0, len(s.Kicks)-maxKicks+1):], Kick{c.Remote, began, now})
	select {
	case k.noted <- struct{}{}:
	default:
	}
}

// weighEvidence prefers suspects with recent kicks, and with many.
func (s *Suspect) weighEvidence() int64 {
	return s.Kicks[len(s.Kicks)-1].Ended.Unix()/10 + int64(len(s.Kicks))
}

// Noted has a value after a suspect got a kick. It is for one receiver.
func (k *Kicks) Noted() <-chan struct{} { return k.noted }

// ListSuspects returns the strongest suspects. Gateways with the same evidence choose the same ones.
func (k *Kicks) ListSuspects(now time.Time, limit int) (list []Suspect) {
	k.mu.Lock()
	for id, s := range k.suspects {
		s.Kicks = slices.DeleteFunc(s.Kicks, func(kick Kick) bool { return now.Sub(kick.Ended) > kickMemory })
		if len(s.Kicks) == 0 {
			delete(k.suspects, id)
		} else {
			list = append(list, Suspect{s.Client, slices.Clone(s.Kicks)})
		}
	}
	k.mu.Unlock()
	slices.SortFunc(list, func(a, b Suspect) int {
		return cmp.Or(cmp.Compare(b.weighEvidence(), a.weighEvidence()), cmp.Compare(a.ClientID, b.ClientID),
			cmp.Compare(a.IDTail, b.IDTail))
	})
	return list[:min(len(list), limit)]
}
