package locate

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

const (
	// lease is how long a filter counts after it was asked for.
	lease = 4 * pollWait
	// pollTimeout is longer, because a timeout costs a busy gateway a TLS handshake.
	pollTimeout = 5 * time.Second
	// pollPause delays each poll, so that one answer covers many sessions that left their recorded broker together.
	pollPause = time.Millisecond
	failPause = 200 * time.Millisecond
	// mournTime is how long the strays of a lost gateway stay uncertain. It may only be cut off.
	mournTime = time.Minute
)

// follower has the filter of one gateway. Router.mu guards it.
type follower struct {
	filter filter
	heard  time.Time // when the last answered poll was sent
	failed bool      // the last poll failed
}

// survey is what the filters say about one key.
type survey struct {
	doubted  []fsm.GatewayID // may have a stray
	vouching int             // gateways that have none
	blind    bool            // a gateway that cannot be asked may have one, or the local tables lag
	hidden   bool            // the last filter of a gateway that cannot be asked has the key
}

// surveyFilters looks a key up in the filters of all gateways, and begins to follow those that are new. With all, each
// gateway that can be asked is doubted.
func (r *Router) surveyFilters(rec *record, all bool) (s survey) {
	roster, self, now := r.Tables.Topology().Gateways, r.Network.ID(), time.Now()
	ownVouches := r.Strays.vouchesFor(rec) // not the copy, which lags
	r.mu.Lock()
	defer r.mu.Unlock()
	r.used = now
	for i := range roster {
		id := roster[i].ID
		f := r.followers[id]
		if f == nil {
			f = r.startFollower(id)
		}
		switch {
		case id != self && (f.failed || now.Sub(f.heard) > lease):
			s.hidden = s.hidden || f.filter.contains(rec.bucket) && now.Sub(f.heard) < mournTime
			s.blind = s.blind || s.hidden || r.Network.Alive(id)
		case !all && (id == self && ownVouches || id != self && f.filter.vouchesFor(rec)):
			s.vouching++
		default:
			s.doubted, s.blind = append(s.doubted, id), s.blind || f.filter.index > rec.index
		}
	}
	s.blind = s.blind || len(roster) == 0 || 2*(len(s.doubted)+s.vouching) < len(roster)
	return s
}

// startFollower needs r.mu.
func (r *Router) startFollower(id fsm.GatewayID) *follower {
	f := &follower{heard: time.Now()}
	if r.life.Err() == nil {
		r.followers[id] = f
		r.running.Go(func() { r.followGateway(id, f) })
	}
	return f
}

// followGateway polls until the router is closed or idle, or the gateway has left the roster. It alone writes to f.
func (r *Router) followGateway(id fsm.GatewayID, f *follower) {
	for wait := time.Duration(0); sleep.For(r.life, wait); {
		sent := time.Now()
		ctx, cancel := context.WithTimeout(r.life, pollTimeout)
		answer, err := r.Network.Ask(ctx, id, CallName, encodeHead(f.filter.generation, uint64(len(f.filter.buckets))))
		cancel()
		if wait = pollPause; err != nil {
			wait = failPause
		}
		if errors.Is(err, fsm.ErrUnsupported) { // an older release has no filter, so it is asked for each message
			answer, err = encodeHead(0, 0), nil
		}
		_, member := r.Tables.Topology().Gateway(id)
		r.mu.Lock()
		if f.failed = err != nil || len(answer) < headBytes; !f.failed {
			f.heard = sent
			f.takeAnswer(answer)
		}
		done := !member || time.Since(r.used) > idleTime
		if done {
			delete(r.followers, id)
		}
		r.mu.Unlock()
		if done {
			return
		}
	}
}

func (f *follower) takeAnswer(answer []byte) {
	if generation := binary.BigEndian.Uint64(answer); generation != f.filter.generation {
		f.filter = filter{generation: generation, index: binary.BigEndian.Uint64(answer[8:])}
	}
	for b := answer[headBytes:]; len(b) >= 2; b = b[2:] {
		f.filter.addBucket(binary.BigEndian.Uint16(b))
	}
}
