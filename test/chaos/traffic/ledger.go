package traffic

import (
	"fmt"
	"slices"
	"sync"
)

// stream is the messages from one client to another.
type stream struct{ from, to string }

// account has the numbers of a stream's messages.
type account struct {
	acknowledged []int // ascending
	received     map[int]bool
	// lateJoin says that the sender may start before the receiver has subscribed, as in a new cluster. Messages count
	// from the first one that arrived.
	lateJoin bool
}

// ledger has what the clients saw.
type ledger struct {
	mu       sync.Mutex
	accounts map[stream]*account
	faults   []string
}

func (l *ledger) openAccount(s stream, lateJoin bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accounts[s] = &account{received: map[int]bool{}, lateJoin: lateJoin}
}

func (l *ledger) noteAcknowledged(s stream, number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accounts[s].acknowledged = append(l.accounts[s].acknowledged, number)
}

func (l *ledger) noteReceived(s stream, number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a := l.accounts[s]; a != nil {
		a.received[number] = true
	} else {
		l.faults = append(l.faults, fmt.Sprintf("%s got a message that %q never sent", s.to, s.from))
	}
}

func (l *ledger) noteFault(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = append(l.faults, text)
}

// countAcknowledged returns how far each stream is.
func (l *ledger) countAcknowledged() map[stream]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := map[stream]int{}
	for s, a := range l.accounts {
		counts[s] = len(a.acknowledged)
	}
	return counts
}

// judge demands that the messages which were acknowledged at an earlier count have arrived, and a later one too.
func (l *ledger) judge(counts map[stream]int) (checked int, wrong []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s, a := range l.accounts {
		var lost []int
		counting := !a.lateJoin
		for _, number := range a.acknowledged[:counts[s]] {
			if a.received[number] {
				counting, checked = true, checked+1
			} else if counting {
				lost = append(lost, number)
			}
		}
		if len(lost) > 0 {
			wrong = append(wrong, fmt.Sprintf("%s to %s: %d acknowledged messages are lost, first %v",
				s.from, s.to, len(lost), lost[:min(len(lost), 10)]))
		}
		if !slices.ContainsFunc(a.acknowledged[counts[s]:], func(number int) bool { return a.received[number] }) {
			wrong = append(wrong, fmt.Sprintf("%s to %s: no message gets through after the last fault", s.from, s.to))
		}
	}
	slices.Sort(wrong)
	return checked, append(wrong, l.faults...)
}
