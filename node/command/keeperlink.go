package command

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

const (
	keeperWait = 2 * time.Second
	// A call may have 64 KiB and its answer 1 MiB. A request weighs more than its size, because its answer may have
	// maxResultBytes.
	maxCallWeight = 60_000
	requestWeight = 300
)

var keeperCall = rpc.Method[[]keeperRequest, []keeperAnswer]{Name: KeeperCall, Timeout: keeperWait}

// keeperLink carries requests to the keeper on another gateway, in order.
type keeperLink struct {
	*idClaims
	id       fsm.GatewayID
	requests rpc.Batcher[keeperRequest, keeperAnswer]
	silent   atomic.Bool // a call has timed out, and so has every probe since
}

// askKeeper sends a request. A keeper of a release without the call counts as unreachable.
func (c *idClaims) askKeeper(id fsm.GatewayID, r keeperRequest) <-chan keeperAnswer {
	if id != c.network.ID() {
		return c.findLink(id).requests.Submit(r, requestWeight+len(r.Result))
	}
	answer := make(chan keeperAnswer, 1)
	answer <- c.local.answerRequests([]keeperRequest{r})[0]
	return answer
}

func (c *idClaims) findLink(id fsm.GatewayID) *keeperLink {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.links[id]; l != nil {
		return l
	}
	maps.DeleteFunc(c.links, func(id fsm.GatewayID, _ *keeperLink) bool {
		return !slices.ContainsFunc(c.roster(), func(g fsm.Gateway) bool { return g.ID == id })
	})
	l := &keeperLink{idClaims: c, id: id}
	l.requests = rpc.Batcher[keeperRequest, keeperAnswer]{
		Call: l.sendRequests, Go: c.running.Go, MaxCalls: 1, MaxWeight: maxCallWeight, Interval: callInterval,
	}
	c.links[id] = l
	return l
}

// sendRequests skips a silent keeper, so that it delays commands only once.
func (l *keeperLink) sendRequests(requests []keeperRequest) []keeperAnswer {
	if l.silent.Load() {
		return make([]keeperAnswer, len(requests))
	}
	answers, late := l.callKeeper(requests)
	if late {
		l.silent.Store(true)
		l.running.Go(l.probeUntilPrompt)
	}
	return answers
}

// probeUntilPrompt ends the silence when a call returns in time, even with an error: that costs commands nothing.
func (l *keeperLink) probeUntilPrompt() {
	for late := true; late; {
		_, late = l.callKeeper(nil)
	}
	l.silent.Store(false)
}

func (l *keeperLink) callKeeper(requests []keeperRequest) (answers []keeperAnswer, late bool) {
	begun := time.Now()
	answers, err := keeperCall.Ask(l.life, l.network, l.id, requests)
	if err != nil || len(answers) != len(requests) {
		return make([]keeperAnswer, len(requests)), time.Since(begun) > keeperWait/4 // dialing may give up earlier
	}
	return answers, false
}
