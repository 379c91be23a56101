package fleet

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/transit"
)

// During an upgrade, the successor answers questions about sessions for both processes. It asks the old one, waits for
// the sessions that have left it by then, and looks at its own. Sessions move in one direction, so none is missed.

type answerFunc[Request, Reply any] = func(context.Context, Request) (Reply, error)

// share is the answer of one process.
type share[Reply any] struct {
	Reply Reply `cbor:"1,keyasint"`
	// Before and After are how many sessions had moved when the process began to look, and when it was done.
	Before uint64 `cbor:"2,keyasint,omitempty"`
	After  uint64 `cbor:"3,keyasint,omitempty"`
}

// sessionCall is one question about sessions.
type sessionCall[Request, Reply any] struct {
	fleet *Fleet
	call  rpc.Method[Request, Reply]
	local answerFunc[Request, Reply]
	// merge returns false if it cannot make one answer. With overlap, a session may be in both.
	merge func(r Request, old, own Reply, overlap bool) (Reply, bool)
}

type sharedCall interface {
	serve(rpc.Mux)
	offerOn(*transit.Link)
}

func (f *Fleet) listSessionCalls() []sharedCall {
	return []sharedCall{
		sessionCall[listRequest, listReply]{f, listCall, f.answerList, mergeLists},
		sessionCall[locateRequest, locateReply]{f, locateCall, f.answerLocate, mergeLocations},
		sessionCall[devicesRequest, devicesReply]{f, devicesCall, f.answerDevices, mergeDevices},
		sessionCall[closeRequest, closeReply]{f, closeCall, f.answerClose, mergeClosed},
		sessionCall[struct{}, countReply]{f, countCall, f.answerCount, mergeCounts},
	}
}

// NoteMoved counts a session that is about to leave the old process, or that the successor lists from now on.
func (f *Fleet) NoteMoved() { f.moved.Add(1) }

func (f *Fleet) offerSessions(l *transit.Link) {
	for _, c := range f.listSessionCalls() {
		c.offerOn(l)
	}
}

func (c sessionCall[Request, Reply]) serve(mux rpc.Mux) { c.call.Serve(mux, c.answerForBoth) }

func (c sessionCall[Request, Reply]) offerOn(l *transit.Link) {
	if l.InSuccessor() {
		transit.Handle(l, c.call.Name, c.answerForBoth)
	} else {
		transit.Handle(l, c.call.Name, c.readShare)
	}
}

func (c sessionCall[Request, Reply]) readShare(ctx context.Context, r Request) (s share[Reply], err error) {
	s.Before = c.fleet.moved.Load()
	s.Reply, err = c.local(ctx, r)
	s.After = c.fleet.moved.Load()
	return s, err
}

func (c sessionCall[Request, Reply]) answerForBoth(ctx context.Context, r Request) (reply Reply, err error) {
	switch l := c.fleet.handOver.Load(); {
	case !l.Split():
		return c.local(ctx, r)
	case l.InOld():
		reply, err = transit.Call[Reply](ctx, l, c.call.Name, r)
	default:
		if reply, err = c.mergeShares(ctx, l, r); errors.Is(err, transit.ErrGone) {
			return c.local(ctx, r)
		}
	}
	if err != nil {
		return reply, newUpgradingError()
	}
	return reply, nil
}

func (c sessionCall[Request, Reply]) mergeShares(ctx context.Context, l *transit.Link, r Request) (none Reply, _ error) {
	old, err := transit.Call[share[Reply]](ctx, l, c.call.Name, r)
	if err != nil {
		return none, err
	}
	if !awaitCondition(ctx, func() bool { return c.fleet.moved.Load() >= old.After }) {
		return none, newUpgradingError()
	}
	own, err := c.readShare(ctx, r)
	if merged, ok := c.merge(r, old.Reply, own.Reply, own.After != old.Before); ok && err == nil {
		return merged, nil
	}
	return none, newUpgradingError()
}

// mergeLists makes one page that ends where the shorter one does. Digests have no ids to go by.
func mergeLists(r listRequest, old, own listReply, _ bool) (listReply, bool) {
	out := listReply{Epoch: own.Epoch, Next: min(cmp.Or(old.Next, own.Next), cmp.Or(own.Next, old.Next))}
	all := slices.Concat(own.Sessions, old.Sessions)
	slices.SortStableFunc(all, func(a, b session) int { return cmp.Compare(a.ID, b.ID) })
	size, limit := 0, min(cmp.Or(max(r.Limit, 0), maxPage), maxPage)
	for i, s := range slices.CompactFunc(all, func(a, b session) bool { return a.ID == b.ID }) {
		if out.Next != 0 && s.ID > out.Next {
			break
		}
		if size += s.size(); i == limit || size > maxPageBytes && i > 0 {
			out.Next = out.Sessions[i-1].ID
			break
		}
		out.Sessions = append(out.Sessions, s)
	}
	return out, len(r.Salt) == 0
}

func mergeLocations(_ locateRequest, old, own locateReply, _ bool) (locateReply, bool) {
	own.Sessions, own.Positions = append(own.Sessions, old.Sessions...), append(own.Positions, old.Positions...)
	if old.Cut || own.Cut || len(own.Sessions) > maxPage {
		own = locateReply{Cut: true}
	}
	return own, true
}

func mergeDevices(_ devicesRequest, old, own devicesReply, _ bool) (devicesReply, bool) {
	own.Places, own.Refusals = append(own.Places, old.Places...), append(own.Refusals, old.Refusals...)
	if own.Rules == nil {
		own.Rules = map[fsm.RuleName][]byte{}
	}
	for name, positions := range old.Rules {
		own.Rules[name] = append(own.Rules[name], positions...)
	}
	return own, true
}

func mergeClosed(_ closeRequest, old, own closeReply, _ bool) (closeReply, bool) {
	ids := slices.Compact(slices.Sorted(slices.Values(append(own.IDs, old.IDs...))))
	return closeReply{IDs: ids[:min(len(ids), maxPage)], More: old.More || own.More || len(ids) > maxPage}, true
}

func mergeCounts(_ struct{}, old, own countReply, overlap bool) (countReply, bool) {
	return countReply{append(own.Nodes, old.Nodes...)}, !overlap
}
