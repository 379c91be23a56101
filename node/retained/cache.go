package retained

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const maxAnswers = 10_000

// Cache shares the answers of brokers between the copies of many devices. The zero Cache is ready, and a nil one
// remembers nothing.
type Cache struct {
	mu      sync.Mutex // guards the rest, and the expiry of each answer
	answers map[question]*answer
	strikes map[question]strikes
	swept   time.Time
}

type question struct {
	about    string
	from, to fsm.Place
}

// strikes counts the failures of a question in a row.
type strikes struct {
	count int
	last  time.Time
}

type answer struct {
	ready   chan struct{}
	expires time.Time // zero until it is ready
	topics  []string
	err     error
}

func (a *answer) hasExpired() bool { return !a.expires.IsZero() && !time.Now().Before(a.expires) }

// ask returns a recent answer, or waits for one that is under way, or calls find. Errors are not kept.
func (c *Cache) ask(ctx context.Context, q question, find func() ([]string, time.Duration, error)) ([]string, error) {
	a, isNew := c.reserve(q)
	if !isNew {
		select {
		case <-a.ready:
			return a.topics, a.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	defer close(a.ready)
	var lasts time.Duration
	if a.topics, lasts, a.err = find(); a.err != nil {
		lasts = 0
	}
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		a.expires = time.Now().Add(lasts)
	}
	return a.topics, a.err
}

func (c *Cache) reserve(q question) (a *answer, isNew bool) {
	a = &answer{ready: make(chan struct{})}
	if c == nil {
		return a, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.answers[q]; old != nil && !old.hasExpired() {
		return old, false
	}
	if c.answers == nil {
		c.answers = map[question]*answer{}
	}
	if time.Since(c.swept) > sharedTime {
		c.swept = time.Now()
		maps.DeleteFunc(c.answers, func(_ question, a *answer) bool { return a.hasExpired() })
		maps.DeleteFunc(c.strikes, func(_ question, s strikes) bool { return time.Since(s.last) > overflowTime })
	}
	if len(c.answers) < maxAnswers {
		c.answers[q] = a
	}
	return a, true
}

// addStrike counts a failure, and returns how many there were in a row. Failures within sharedTime count as one,
// because a single outage fails many copies.
func (c *Cache) addStrike(q question) int {
	if c == nil {
		return 1
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.strikes == nil {
		c.strikes = map[question]strikes{}
	}
	s, known := c.strikes[q]
	if time.Since(s.last) >= sharedTime && (known || len(c.strikes) < maxAnswers) {
		s = strikes{s.count + 1, time.Now()}
		c.strikes[q] = s
	}
	return s.count
}

func (c *Cache) clearStrikes(q question) {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.strikes, q)
	}
}
