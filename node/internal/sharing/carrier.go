// Package sharing decides which gateway carries each shared topic, and shows them to operators. proxy/application moves
// the messages.
//
// Each shared topic ranks the gateways by a hash. The first one that is willing carries it. The others ask that one several
// times a second, because brokers queue few messages and gossip takes seconds to miss a gateway. No leader is needed.
// Before it starts, a gateway tells the others to finish, so that a planned change repeats no message.
package sharing

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

const (
	checkInterval = 250 * time.Millisecond
	// standbys is how many gateways of a topic's ranking ask at each check. The others ask at every eighth.
	standbys = 3
	// yieldTime is how long a gateway that is cut off from most others leaves the topics to them.
	yieldTime = 30 * time.Second
	// maxSilence is the weight of failed questions in a row at which the next gateway takes a topic. A timeout weighs 1,
	// because the gateway may only be busy. A refused connection weighs 2.
	maxSilence = 3
	// handOverTime is how long a gateway that leaves waits for the next ones to take its topics.
	handOverTime = 3 * checkInterval
	// maxHoldWait is how long it waits before that, while it holds copies for a broker that is down.
	maxHoldWait = 10 * time.Second
)

var (
	willingCall = rpc.Method[rpc.None, bool]{Name: "sharing-willing", Timeout: time.Second}
	// claimCall answers whether the gateway keeps the topic for now.
	claimCall = rpc.Method[uint64, bool]{Name: "sharing-claim", Timeout: 3 * time.Second}
	// releaseCall comes from a gateway that lacks claimCall, and takes the topic in any case.
	releaseCall = rpc.Method[uint64, rpc.None]{Name: "sharing-release", Timeout: 3 * time.Second}
)

// Peer is this gateway among the others. *peer.Peer is one.
type Peer interface {
	rpc.Asker
	rpc.Broadcaster
	ID() fsm.GatewayID
	Alive(fsm.GatewayID) bool
	Detached() bool
	SetAlarm(name, text string)
}

// Carrier runs the shared topics that fall to this gateway. Set the exported fields, and call Run.
type Carrier struct {
	Tables *fsm.Tables
	Peer   Peer
	Open   func(*fsm.SharedTopic) *application.Share
	// Reaches reports whether this gateway can log in at any member of a topic.
	Reaches func(context.Context, *fsm.SharedTopic) bool
	// ListReordered returns carried devices that may have got the messages of a topic out of order.
	ListReordered func(topic uint64) (devices []fsm.DeviceKey, more bool)
	// File keeps the losses that the tables lack for the next start. It may be empty.
	File   string
	Logger *slog.Logger // needed only with File

	running, paused atomic.Bool
	leaving         atomic.Bool // see HandOver
	stranded        atomic.Bool
	yieldEnd        atomic.Int64 // Unix nanoseconds
	closing         sync.WaitGroup

	// The goroutine of Run owns these. Their keys are the IDs of topics.
	degraded  map[uint64]time.Time                  // since when
	losses    map[uint64][]application.MemberStatus // see listLosses
	unwritten unwritten

	mu     sync.Mutex // guards shares, and is not held while waiting
	shares map[uint64]*application.Share
}

// Calls returns what other gateways may ask this one.
func (c *Carrier) Calls() map[string]peer.Call {
	mux := rpc.Mux{}
	willingCall.Serve(mux, func(context.Context, rpc.None) (bool, error) { return c.isWilling(), nil })
	claimCall.Serve(mux, func(_ context.Context, id uint64) (bool, error) {
		if c.mustKeep(c.listShares()[id]) {
			return true, nil
		}
		c.closeShare(id)
		return false, nil
	})
	releaseCall.Serve(mux, func(_ context.Context, id uint64) (rpc.None, error) {
		c.closeShare(id)
		return rpc.None{}, nil
	})
	reachesCall.Serve(mux, c.answerReaches)
	statusCall.Serve(mux, c.answerStatus)
	return mux
}

func (c *Carrier) isWilling() bool { return c.canCarry() && !c.leaving.Load() }

func (c *Carrier) canCarry() bool {
	return c.running.Load() && !c.paused.Load() && !c.stranded.Load() && !c.Peer.Detached() &&
		time.Now().UnixNano() > c.yieldEnd.Load()
}

// mustKeep reports whether a share, which may be nil, would lose messages if it went to another gateway now.
func (c *Carrier) mustKeep(share *application.Share) bool {
	return share != nil && c.canCarry() && share.MustStay()
}

// awaitHeldCopies waits until the topics may leave, for at most half of the time that ctx has left.
func (c *Carrier) awaitHeldCopies(ctx context.Context) {
	limit := maxHoldWait
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for ctx.Err() == nil && slices.ContainsFunc(slices.Collect(maps.Values(c.listShares())), c.mustKeep) {
		sleep.For(ctx, checkInterval/10)
	}
}

// HandOver offers the topics to other gateways, and waits a moment for them. This one carries each topic until another asks
// for it, because brokers queue no QoS 0 messages meanwhile. Call it while peers can still reach this process, before Pause.
func (c *Carrier) HandOver(ctx context.Context) {
	c.awaitHeldCopies(ctx)
	defer c.closeWhileTablesWork()
	if len(c.listShares()) == 0 || len(c.listAlive(c.Tables.Topology())) < 2 {
		return
	}
	c.leaving.Store(true)
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	for ctx.Err() == nil && len(c.listShares()) > 0 {
		sleep.For(ctx, checkInterval/10)
	}
}

// closeWhileTablesWork ends the topics whose last note matters. In an upgrade, this process can write none by the time of Pause.
func (c *Carrier) closeWhileTablesWork() {
	var all sync.WaitGroup
	for id, share := range c.listShares() {
		if share.NeedsTables() {
			c.leaving.Store(true)
			all.Go(func() { c.closeShare(id) })
		}
	}
	all.Wait()
}

// Pause ends the topics here, and returns when this gateway carries none.
func (c *Carrier) Pause() {
	c.paused.Store(true)
	var all sync.WaitGroup
	for id := range c.listShares() {
		all.Go(func() { c.closeShare(id) })
	}
	all.Wait()
}

// Resume undoes HandOver and Pause.
func (c *Carrier) Resume() {
	c.leaving.Store(false)
	c.paused.Store(false)
}

// Run follows the tables and the other gateways until ctx ends.
func (c *Carrier) Run(ctx context.Context) {
	c.unwritten.load(c.File)
	c.running.Store(true)
	defer c.closing.Wait()
	defer c.Pause()
	c.closing.Go(func() { c.watchStranding(ctx) })
	survey := survey{carrier: c, silent: map[fsm.GatewayID]int{}}
	for ctx.Err() == nil {
		t := c.Tables.Topology()
		c.assignShares(ctx, t, &survey)
		c.raiseAlarms(t)
		if len(t.SharedTopics) == 0 {
			_, _ = c.Tables.WaitTopology(ctx, t)
		} else {
			sleep.For(ctx, checkInterval)
		}
	}
}

func (c *Carrier) assignShares(ctx context.Context, t *fsm.Topology, s *survey) {
	s.begin()
	left := c.listShares()
	for _, topic := range t.SharedTopics {
		share := left[topic.ID]
		if share != nil && !c.seesMajority(t) && share.IsContested() {
			c.yieldEnd.Store(time.Now().Add(yieldTime + rand.N(yieldTime/3)).UnixNano())
		}
		if topic.Stopped != "" || !c.canCarry() {
			continue
		}
		if !s.isOwn(ctx, t, topic.ID, share != nil) {
			if c.mustKeep(share) {
				delete(left, topic.ID)
			}
			continue
		}
		if delete(left, topic.ID); !c.leaving.Load() && (share == nil || !share.IsCurrent(topic)) {
			c.closeShare(topic.ID)
			answers := claimCall.AskEach(ctx, c.Peer, s.listResponsive(t), topic.ID)
			if !slices.ContainsFunc(answers, func(a rpc.Answer[bool]) bool { return a.Reply }) {
				c.openShare(topic)
			}
		}
	}
	for id := range left {
		c.closing.Go(func() { c.closeShare(id) })
	}
}

func (c *Carrier) seesMajority(t *fsm.Topology) bool {
	return 2*len(c.listAlive(t)) > len(t.Gateways)
}

func (c *Carrier) listAlive(t *fsm.Topology) (ids []fsm.GatewayID) {
	for _, g := range t.Gateways {
		if g.ID == c.Peer.ID() || c.Peer.Alive(g.ID) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

func (c *Carrier) listShares() map[uint64]*application.Share {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.shares)
}

func (c *Carrier) openShare(topic *fsm.SharedTopic) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shares == nil {
		c.shares = map[uint64]*application.Share{}
	}
	if !c.paused.Load() {
		c.shares[topic.ID] = c.Open(topic)
	}
}

// closeShare returns when the topic has ended here.
func (c *Carrier) closeShare(id uint64) {
	if share := c.listShares()[id]; share != nil {
		share.Close()
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.shares[id] == share {
			delete(c.shares, id)
		}
	}
}

// Flush is [application.Share.Flush] for all topics of this gateway. It also returns their IDs.
func (c *Carrier) Flush(ctx context.Context, switched []fsm.DeviceKey) (topics []uint64, crossed bool) {
	var behind atomic.Bool
	var all sync.WaitGroup
	for id, share := range c.listShares() {
		topics = append(topics, id)
		all.Go(func() {
			if !share.Flush(ctx, switched) {
				behind.Store(true)
			}
		})
	}
	all.Wait()
	return topics, !behind.Load()
}

// survey knows which gateways are willing. The goroutine of Run owns it.
type survey struct {
	carrier *Carrier
	round   int
	willing map[fsm.GatewayID]bool // the answers of this round
	silent  map[fsm.GatewayID]int  // see maxSilence
}

func (s *survey) begin() { s.round, s.willing = s.round+1, map[fsm.GatewayID]bool{} }

// isOwn reports whether no gateway before this one is willing to carry a topic.
func (s *survey) isOwn(ctx context.Context, t *fsm.Topology, topic uint64, carries bool) bool {
	ranking := rankGateways(s.carrier.listAlive(t), topic)
	own := slices.Index(ranking, s.carrier.Peer.ID())
	if own < 0 || own >= standbys && !carries && s.round%8 != 0 {
		return false
	}
	return !slices.ContainsFunc(ranking[:own], func(id fsm.GatewayID) bool { return s.isWilling(ctx, id) })
}

func (s *survey) isWilling(ctx context.Context, id fsm.GatewayID) bool {
	willing, asked := s.willing[id]
	if !asked {
		var err error
		began := time.Now()
		willing, err = willingCall.Ask(ctx, s.carrier.Peer, id, rpc.None{})
		switch took := time.Since(began); {
		case err == nil:
			delete(s.silent, id)
		case took < willingCall.Timeout/2:
			s.silent[id] += 2
		case took < willingCall.Timeout*3/2: // otherwise this gateway has stood still itself
			s.silent[id]++
		}
		willing = willing || err != nil && s.silent[id] < maxSilence
		s.willing[id] = willing
	}
	return willing
}

// listResponsive returns the other gateways that are worth waiting for.
func (s *survey) listResponsive(t *fsm.Topology) []fsm.GatewayID {
	return slices.DeleteFunc(s.carrier.listAlive(t), func(id fsm.GatewayID) bool {
		return id == s.carrier.Peer.ID() || s.silent[id] >= maxSilence
	})
}

// rankGateways sorts gateways by rendezvous hashing, so that a change among them moves few topics.
func rankGateways(ids []fsm.GatewayID, topic uint64) []fsm.GatewayID {
	weights := map[fsm.GatewayID]uint64{}
	for _, id := range ids {
		sum := sha256.Sum256(fmt.Append(nil, topic, " ", id))
		weights[id] = binary.BigEndian.Uint64(sum[:])
	}
	slices.SortFunc(ids, func(a, b fsm.GatewayID) int { return cmp.Compare(weights[a], weights[b]) })
	return ids
}
