package fleet

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy"
)

// This file has the calls with which package locator learns the sessions of some devices on one gateway.

var locateCall = rpc.Method[locateRequest, locateReply]{Name: "sessions-locate"}

type locateRequest struct {
	Keys []fsm.DeviceKey `cbor:"1,keyasint"`
}

type locateReply struct {
	Epoch     uint32    `cbor:"1,keyasint"`
	Sessions  []session `cbor:"2,keyasint,omitempty"`
	Positions []uint    `cbor:"3,keyasint,omitempty"` // of each session's key in the request
	Cut       bool      `cbor:"4,keyasint,omitempty"` // the sessions do not fit into one reply
}

func (f *Fleet) answerLocate(_ context.Context, r locateRequest) (locateReply, error) {
	out, size := locateReply{Epoch: f.epoch}, 0
	for at, key := range r.Keys {
		page, next := f.entrance.ListSessions(proxy.SessionFilter{Key: key}, 0, maxPage)
		for i := range page {
			s := newSession(&page[i])
			out.Sessions, out.Positions, size = append(out.Sessions, s), append(out.Positions, uint(at)), size+s.size()
		}
		if next != 0 || len(out.Sessions) > maxPage || size > maxPageBytes {
			return locateReply{Cut: true}, nil
		}
	}
	return out, nil
}

// Locator returns the one locator of this gateway.
func (f *Fleet) Locator() *locator.Locator { return &f.locator }

// listSessionsOf asks one gateway for its sessions of some keys.
func (f *Fleet) listSessionsOf(ctx context.Context, id fsm.GatewayID, keys []fsm.DeviceKey) (out []locator.Session, _ error) {
	if len(keys) == 1 {
		return f.listSessionsOfKey(ctx, id, keys[0], 0)
	}
	reply, err := locateCall.Ask(ctx, &f.gateways, id, locateRequest{keys})
	if reply.Cut || errors.Is(err, fsm.ErrUnsupported) {
		return f.listKeyByKey(context.WithoutCancel(ctx), id, keys) // the gateway runs, so it is worth more time
	}
	for i, at := range reply.Positions {
		if i >= len(reply.Sessions) || at >= uint(len(keys)) {
			return nil, fsm.ErrUnknown
		}
		out = append(out, reply.Sessions[i].describeFor(int(at)))
	}
	return out, err
}

// listSessionsOfKey uses the call that every release has. position is that of the key in the search.
func (f *Fleet) listSessionsOfKey(
	ctx context.Context, id fsm.GatewayID, key fsm.DeviceKey, position int,
) (out []locator.Session, _ error) {
	reply, err := listCall.Ask(ctx, &f.gateways, id, listRequest{Key: []byte(key)})
	for i := range reply.Sessions {
		out = append(out, reply.Sessions[i].describeFor(position))
	}
	if reply.Next != 0 {
		err = locator.ErrPartial
	}
	return out, err
}

// listKeyByKey is for gateways of older releases, and for more sessions than one reply holds.
func (f *Fleet) listKeyByKey(ctx context.Context, id fsm.GatewayID, keys []fsm.DeviceKey) ([]locator.Session, error) {
	const callers = 8 // as many connections to a gateway stay open
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	lists, errs := make([][]locator.Session, len(keys)), make([]error, len(keys))
	var running sync.WaitGroup
	for first := range callers {
		running.Go(func() {
			for at := first; at < len(keys); at += callers {
				lists[at], errs[at] = f.listSessionsOfKey(ctx, id, keys[at], at)
			}
		})
	}
	running.Wait()
	return slices.Concat(lists...), cmp.Or(errs...)
}

func (s *session) describeFor(position int) locator.Session {
	return locator.Session{
		Location: locator.Location{Cluster: s.Cluster, Node: s.Node, ClientID: string(s.ClientID), Will: s.Will, Arriving: s.Arriving},
		Position: position, Tenant: s.Tenant, Since: s.Since, ID: s.ID,
	}
}
