package locator

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

const (
	// surveyTimeout is for all answers to a survey. A move of 20 000 devices a second makes five surveys a second.
	surveyTimeout = 500 * time.Millisecond
	// SilentPause is how long surveys skip a gateway that did not answer. Usually it has stopped, and its sessions too.
	SilentPause = 5 * time.Second
	// slowTime is how long a gateway may time out before it counts as stopped.
	slowTime = 15 * time.Second
)

// silence is what the Locator remembers of a gateway that did not answer. It changes as a whole, because a pause without
// its reason would read as "stopped".
type silence struct {
	until time.Time // of the pause
	slow  time.Time // since when all requests have timed out; zero if the gateway could not be reached
}

// isSlow reports whether the gateway began to time out a moment ago.
func (s silence) isSlow() bool { return time.Since(s.slow) < slowTime }

// Survey calls ask for all gateways, except those that did not answer a moment ago. It is the search of moves, which ask
// for more than the sessions, and which must go on when a gateway has stopped. missing are the gateways without an
// answer. Unless unsure is set, all of them have stopped, so a device that no other gateway has is nowhere.
func (l *Locator) Survey(
	ctx context.Context, ask func(context.Context, fsm.GatewayID) error,
) (missing []fsm.GatewayID, unsure bool) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	asked := time.Now()
	var stopped atomic.Int64
	missing = rpc.Each(ctx, l.Gateways.Roster(), func(ctx context.Context, id fsm.GatewayID) error {
		err, s := error(fsm.ErrUnknown), l.findSilence(id)
		if !asked.Before(s.until) {
			err = ask(ctx, id)
			if s = (silence{}); l.noteOutcome(ctx, id, err) {
				s = l.startPause(id, err, asked)
			}
		}
		if !s.until.IsZero() && !s.isSlow() {
			stopped.Add(1)
		}
		return err
	})
	return missing, len(missing) > int(stopped.Load()) || slices.ContainsFunc(missing, l.IsRunning)
}

// IsRunning reports whether a gateway has its sessions even if it does not answer: gossip shows it, or it is being
// upgraded in place.
func (l *Locator) IsRunning(id fsm.GatewayID) bool { return l.Gateways.Alive(id) || l.isUpgrading(id) }

func (l *Locator) isUpgrading(id fsm.GatewayID) bool { return l.Upgrading != nil && l.Upgrading(id) }

func (l *Locator) findSilence(id fsm.GatewayID) silence {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.silent[id]
}

// noteOutcome records how a request of any search ended, and reports whether the gateway has failed. A gateway that
// fails becomes suspected, and one that answers is no longer skipped.
func (l *Locator) noteOutcome(ctx context.Context, id fsm.GatewayID, err error) (failed bool) {
	failed = err != nil && !errors.Is(err, ErrPartial)
	if failed && errors.Is(ctx.Err(), context.Canceled) {
		return false // a caller that gives up learns nothing about the gateway
	}
	if failed && l.Directory != nil {
		l.Directory.Suspect(id)
	}
	if failed && !l.isUpgrading(id) { // during an upgrade it has its sessions, and may answer the next request
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.silent, id)
	return false
}

// startPause makes surveys skip a gateway that timed out or could not be reached. It returns the zero value after any
// other error, because a refusal or an unusable answer shows that the gateway runs.
func (l *Locator) startPause(id fsm.GatewayID, err error, asked time.Time) silence {
	timedOut := time.Since(asked) > surveyTimeout/2
	if !timedOut && !errors.Is(err, rpc.ErrUnreachable) {
		return silence{}
	}
	alive := l.Gateways.Alive(id)
	l.mu.Lock()
	defer l.mu.Unlock()
	s := silence{until: asked.Add(SilentPause)}
	if last := l.silent[id]; timedOut && !last.slow.IsZero() && asked.Sub(last.until) < slowTime {
		s.slow = last.slow
	} else if timedOut { // a timeout of long ago does not count, because the gateway may have recovered since
		if s.slow = asked; alive { // one late answer must not hold a move for the whole pause
			s.until = asked
		}
	}
	if l.silent == nil {
		l.silent = map[fsm.GatewayID]silence{}
	}
	l.silent[id] = s
	return s
}

// splitSuspects separates the gateways that are likely to answer from the others.
func (l *Locator) splitSuspects(ids []fsm.GatewayID) (trusted, suspected []fsm.GatewayID) {
	for _, id := range ids {
		if l.Directory != nil && l.Directory.Suspects(id) {
			suspected = append(suspected, id)
		} else {
			trusted = append(trusted, id)
		}
	}
	return trusted, suspected
}
