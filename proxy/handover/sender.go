package handover

import (
	"context"
	"errors"
	"io"
	"maps"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/internal/limit"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

const (
	// These two bound the pause of a session, which lasts as long as its batch travels.
	batchSessions = 64
	batchBytes    = 256 << 10 // of buffered data; the last session may exceed it

	// The pause between two passes grows with the sessions that each has to look at.
	minPassPause = 20 * time.Millisecond
	visitPause   = 2 * time.Microsecond
)

// Sender gives sessions away. Use it and its batches from one goroutine at a time. It needs no closing.
type Sender struct {
	// Patience bounds the wait for CONNECTs, carries and endings in progress, once all other sessions have moved.
	Patience time.Duration

	gateway  *selector
	forecast Survey
	result   Survey    // Staying is that of the current pass
	deadline time.Time // end of Patience; zero during the first pass
	passAt   time.Time // earliest start of the next pass
	pass     *pass     // nil between two passes
	pending  int       // connections in progress when the pass began
	group    []*session.Session
	closings []closing // for the next batch
	open     *Batch
	done     bool
}

// NewSender checks that a successor with these terms can take the sessions. It changes nothing.
func NewSender(g *Gateway, terms []byte) (*Sender, error) {
	sel, survey, err := surveySessions(g, terms)
	if err != nil {
		return nil, err
	}
	return &Sender{Patience: 30 * time.Second, gateway: sel, forecast: survey}, nil
}

// Forecast returns what NewSender expected to become of the sessions.
func (s *Sender) Forecast() Survey { return s.forecast }

// Result returns how many sessions were released so far. Staying is complete once Freeze has returned io.EOF.
func (s *Sender) Result() Survey { return Survey{s.result.Movable, maps.Clone(s.result.Staying)} }

// Offer returns the argument of NewReceiver.
func (s *Sender) Offer() []byte {
	table := s.gateway.Sessions
	return encodeMessage(s.gateway.format, offer{table.IDLimit(), table.Clock.Next(), uint32(s.forecast.countCandidates())})
}

// Freeze returns the next batch, or io.EOF when nothing more can move. The gateway must have stopped accepting. Freeze
// waits while only CONNECTs, carries and endings in progress are left. After the context's error, call it again.
func (s *Sender) Freeze(ctx context.Context) (*Batch, error) {
	if s.open != nil {
		return nil, errors.New("the previous batch was neither resumed nor released")
	}
	for !s.done {
		if ctx.Err() != nil || s.pass == nil && !s.beginPass(ctx) {
			return nil, ctx.Err()
		}
		if len(s.group) == 0 {
			s.group = s.pass.nextGroup()
		}
		b, state := &Batch{sender: s}, batchState{Closings: s.closings}
		if len(s.group) == 0 {
			state.Records = s.endPass()
		} else if err := s.freezeGroup(b, &state); err != nil {
			return nil, err
		}
		if len(state.Sessions)+len(state.Closings)+len(state.Records) > 0 {
			b.State, b.Sessions, s.open = encodeMessage(s.gateway.format, &state), len(b.frozen), b
			state.wipeKeys()
			return b, nil
		}
	}
	return nil, io.EOF
}

func (s *Sender) beginPass(ctx context.Context) bool {
	if wait := time.Until(s.passAt); wait > 0 && !budget.Sleep(ctx, wait) {
		return false
	}
	s.pending = s.gateway.Pending() // before the scan: a connection counts until its session is in the table
	s.pass, s.result.Staying = newPass(s.gateway.Sessions, batchSessions), map[Reason]int{}
	return true
}

// endPass decides whether another pass follows. After the first and the last one it returns the unwritten records.
func (s *Sender) endPass() []Record {
	g, now, first := s.gateway, time.Now(), s.deadline.IsZero()
	if first {
		s.deadline = now.Add(s.Patience)
		g.Hurry()
	}
	s.pass, s.passAt = nil, now.Add(minPassPause+visitPause*time.Duration(g.Sessions.Len()))
	s.done = s.pending+s.result.Staying[Carrying]+s.result.Staying[Ending] == 0 || !now.Before(s.deadline)
	if s.pending > 0 {
		s.result.Staying[Connecting] = s.pending
	}
	if first || s.done {
		return g.Backlog()
	}
	return nil
}

// freezeGroup fills a batch from s.group. It does all that it can before the sessions pause.
func (s *Sender) freezeGroup(b *Batch, state *batchState) error {
	g, described := s.gateway, make([]sessionState, len(s.group))
	for i, one := range s.group {
		described[i] = describeSession(one.ID, one.Info(), g.Listeners[one.Listener].Name)
		described[i].Returns = g.Evictions.FailedReturns(one)
	}
	state.Sessions = described[:0]
	ran := runOn(s.group[0].Loop(), func() {
		for i, bytes := 0, 0; len(s.group) > 0 && bytes < batchBytes; i, s.group = i+1, s.group[1:] {
			fds, reason := s.freezeSession(s.group[0], &described[i])
			if reason != "" {
				s.result.Staying[reason]++
				continue
			}
			bytes += described[i].countBuffered()
			b.frozen, b.Files = append(b.frozen, s.group[0]), append(b.Files, fds[:]...)
			state.Sessions = append(state.Sessions, described[i])
		}
	})
	if !ran {
		return errClosed
	}
	return nil
}

// freezeSession completes st, or says why the session runs on. It runs on the session's loop.
func (s *Sender) freezeSession(one *session.Session, st *sessionState) (fds [2]int, reason Reason) {
	device, upstream := one.Conns()
	if reason = s.gateway.findObstacle(one); reason != "" {
		if reason == Carrying {
			upstream.Wake() // a finished layer leaves at its next read
		}
		return fds, reason
	}
	if frames, ok := device.Layer().(*websocket.Stream); ok {
		st.WebSocket = frames.State()
	}
	st.Tap = carry.StateOf(one.Tap())
	var err error
	if st.Relay, fds, err = one.Freeze(); err != nil {
		return fds, Ending // its TLS has failed
	}
	st.Messages[0], st.Messages[1] = one.Messages()
	st.Debts = limit.ReadDebts(one)
	return fds, ""
}

// Batch is a part of a hand-over. Its sessions pause until Resume or Release, and the gateway cannot close before that.
// Only the first of these calls counts. Both wipe State.
type Batch struct {
	State    []byte
	Files    []int // at most 128 descriptors, which the batch owns; send copies
	Sessions int

	sender *Sender
	frozen []*session.Session
}

// Resume continues the sessions in this process. Call it only if the successor cannot have got "go". The Sender offers
// them again if it is used further.
func (b *Batch) Resume() {
	if s := b.sender; b.settleEach((*session.Session).Thaw) {
		s.pass, s.group, s.done = nil, nil, false
	}
}

// Release leaves the sessions to the successor. If that has died, their connections close.
func (b *Batch) Release() {
	s := b.sender
	var closings []closing
	released := b.settleEach(func(one *session.Session) {
		request, requested := s.gateway.Evictions.FindRequest(one.ID)
		s.gateway.Admission.Leave()
		if e := one.Release(); e != nil {
			closings = append(closings, closing{ID: one.ID, Ending: *e})
		} else if requested {
			closings = append(closings, closing{ID: one.ID, Ending: request, Paced: true})
		}
	})
	if released {
		s.closings = closings
		s.result.Movable += len(b.frozen)
	}
}

// settleEach calls f for each session on their loop. It returns false if the batch was settled before.
func (b *Batch) settleEach(f func(*session.Session)) bool {
	if b.sender.open != b {
		return false
	}
	b.sender.open = nil
	clear(b.State)
	if len(b.frozen) > 0 {
		runOn(b.frozen[0].Loop(), func() { // the loops outlive all sessions
			for _, one := range b.frozen {
				f(one)
			}
		})
	}
	return true
}
