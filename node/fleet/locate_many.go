package fleet

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy"
)

const (
	// MaxLocateKeys is how many of the longest device keys fit into one call.
	MaxLocateKeys = 240
)

// Whereabouts is what [Fleet.Locate] returns for one device.
type Whereabouts struct {
	At       []Location
	Complete bool
}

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

// LocateMany is [Fleet.Locate] for up to MaxLocateKeys devices. It makes one call to each gateway, unless the
// directory's two calls for each device are fewer.
func (f *Fleet) LocateMany(ctx context.Context, keys []fsm.DeviceKey) []Whereabouts {
	out, roster := make([]Whereabouts, len(keys)), f.gateways.Roster()
	if len(keys) <= max(1, len(roster)/2) {
		var running sync.WaitGroup
		for i, key := range keys {
			running.Go(func() { out[i].At, out[i].Complete = f.Locate(ctx, key) })
		}
		running.Wait()
		return out
	}
	var trusted, suspected []fsm.GatewayID
	for _, id := range roster {
		if f.directory != nil && f.directory.Suspects(id) {
			suspected = append(suspected, id)
		} else {
			trusted = append(trusted, id)
		}
	}
	s := &keySearch{fleet: f, keys: keys, sessions: make([][]found, len(keys))}
	wait := rpc.DefaultTimeout
	if f.directory == nil || f.tables.Topology().Features < fsm.FeaturesFourth {
		wait = locateWait // no gateway becomes suspected, so a frozen one costs this much every time
	}
	complete := s.askGateways(ctx, trusted, wait)
	if len(suspected) > 0 {
		missing := slices.ContainsFunc(s.sessions, func(list []found) bool { return len(list) == 0 })
		complete = missing && s.askGateways(ctx, suspected, suspectWait) && complete
	}
	for i := range out {
		out[i] = Whereabouts{listLocations(s.sessions[i]), complete}
	}
	return out
}

// keySearch gathers the sessions of several device keys.
type keySearch struct {
	fleet *Fleet
	keys  []fsm.DeviceKey

	mu       sync.Mutex // guards sessions
	sessions [][]found  // for each key
}

func (s *keySearch) askGateways(ctx context.Context, ids []fsm.GatewayID, wait time.Duration) (complete bool) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return len(rpc.Each(ctx, ids, s.askGateway)) == 0
}

func (s *keySearch) askGateway(ctx context.Context, id fsm.GatewayID) error {
	f := s.fleet
	reply, err := locateCall.Ask(ctx, &f.gateways, id, locateRequest{s.keys})
	if reply.Cut || errors.Is(err, fsm.ErrUnsupported) {
		return s.askForEachKey(context.WithoutCancel(ctx), id) // the gateway runs, so it is worth more time
	}
	if err != nil {
		if f.directory != nil {
			f.directory.Suspect(id)
		}
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, at := range reply.Positions {
		if i >= len(reply.Sessions) || at >= uint(len(s.keys)) {
			return fsm.ErrUnknown
		}
		if one := reply.Sessions[i]; f.isRecordedDevice(s.keys[at], one.Tenant, one.Node) {
			s.sessions[at] = append(s.sessions[at], found{sessionID{id, reply.Epoch, one.ID}, one})
		}
	}
	return nil
}

// askForEachKey uses the call that every release has.
func (s *keySearch) askForEachKey(ctx context.Context, id fsm.GatewayID) (err error) {
	const callers = 8 // as many connections to a gateway stay open
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	var running sync.WaitGroup
	for first := range callers {
		running.Go(func() {
			for at := first; at < len(s.keys); at += callers {
				list, complete := s.fleet.collectSessions(ctx, s.keys[at], []fsm.GatewayID{id}, rpc.DefaultTimeout)
				s.mu.Lock()
				if s.sessions[at] = append(s.sessions[at], list...); !complete {
					err = fsm.ErrUnknown
				}
				s.mu.Unlock()
			}
		})
	}
	running.Wait()
	return err
}
