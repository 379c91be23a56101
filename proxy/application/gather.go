package application

import (
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// Bounds of the pause before a read that would most likely bring only a packet or two.
	minGather = time.Millisecond
	maxGather = 4 * time.Millisecond
	// oneTurn is a pause that lasts only while other threads want the processor. A timer would take a millisecond.
	oneTurn = time.Nanosecond
	// backlog is more than the fixed windows of RabbitMQ and EMQX, whose rate a pause would limit.
	backlog  = 100
	busyTime = time.Second
	paceTime = 100 * time.Millisecond // for which a link counts as limited by its window
)

// gatherReads saves system calls under load. Peers write each packet by itself, and a gateway that keeps up would
// read and write each by itself too. So it pauses for as long as about few bytes take to arrive, and at most for what
// limit returns. It calls limit with mu held.
func gatherReads(source io.Reader, socket net.Conn, few int, mu *sync.Mutex, limit func() time.Duration) io.Reader {
	last, period := few, minGather
	return readerFunc(func(p []byte) (_ int, err error) {
		var wait time.Duration
		if last < 2*few {
			mu.Lock()
			wait = min(period, limit())
			mu.Unlock()
		}
		if wait == oneTurn {
			runtime.Gosched() // the writers send what the last read has released
			yieldProcessor()
		} else if wait > 0 {
			setLowWater(socket, bufferBytes)                             // or the runtime's poller would still wake for each packet
			time.Sleep(wait - time.Duration(time.Now().UnixNano())%wait) // all connections wake together
			setLowWater(socket, 1)
		}
		if last, err = source.Read(p); last >= few {
			period = max(period/2, minGather)
		} else if wait > 0 && last < few/2 {
			period = min(period*2, maxGather)
		}
		return last, err
	})
}

// isBusy reports whether the leg has lately had a backlog, and no application awaits a PUBACK of a broker.
func (l *leg) isBusy() bool {
	if l.unacked >= backlog {
		l.backlogged = time.Now()
	}
	return l.session.outbound.open == 0 && time.Since(l.backlogged) < busyTime
}

// limitPause returns how long the broker's packets may collect. The caller holds the session's lock.
func (k *link) limitPause() time.Duration {
	if !k.leg.isBusy() {
		return 0
	}
	return k.pace.limitPause(time.Now(), k.waiting.len())
}

// pace keeps pauses from limiting the copies of a shared topic. A link sends at most one window for each pause, and
// brokers have small ones. So it does not sleep while copies wait for room in the window, or have just done so.
type pace struct{ crowded time.Time }

func (p *pace) limitPause(now time.Time, waiting int) time.Duration {
	if waiting > 0 {
		p.crowded = now
	}
	if now.Sub(p.crowded) < paceTime {
		return oneTurn
	}
	return maxGather
}

// limitPause lets the application's packets collect if it owes PUBACKs to busy legs, and to no others. The caller holds s.mu.
func (s *session) limitPause() time.Duration {
	hurries := func(l *leg) bool { return l.unacked > 0 && !l.isBusy() }
	if len(s.inbound.open) == 0 || slices.ContainsFunc(s.legs, hurries) {
		return 0
	}
	return maxGather
}
