package locator

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// MaxKeys is how many of the longest device keys fit into one call.
const MaxKeys = 240

// A gateway that does not answer must not hold up a command.
const (
	searchTimeout  = 500 * time.Millisecond // for the whole search for one key
	ownerTimeout   = 100 * time.Millisecond // for the directory
	suspectTimeout = 50 * time.Millisecond  // for suspected gateways, if no other one has the device
)

// Find searches the fleet for one device. It first asks the gateways that the directory names. The directory lags behind
// the CONNACK, so only all gateways together can say that a device is nowhere.
func (l *Locator) Find(ctx context.Context, key fsm.DeviceKey) Whereabouts {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	s, lastTimeout := l.newSearch([]fsm.DeviceKey{key}), suspectTimeout
	if l.Directory != nil {
		lookup, cancel := context.WithTimeout(ctx, ownerTimeout)
		defer cancel()
		holders, late := l.Directory.FindHolders(lookup, key)
		if late != "" && ctx.Err() == nil {
			l.Directory.Suspect(late)
			lastTimeout = searchTimeout // it may only be busy
		}
		trusted, suspected := l.splitSuspects(holders)
		if complete := s.askGateways(ctx, trusted, searchTimeout); s.foundAll() {
			return s.listResults(complete && len(suspected) == 0)[0]
		}
	}
	return s.listResults(s.askRoster(ctx, searchTimeout, lastTimeout))[0]
}

// FindMany searches the fleet for up to MaxKeys devices. It makes one call to each gateway, unless the directory's two
// calls for each device are fewer.
func (l *Locator) FindMany(ctx context.Context, keys []fsm.DeviceKey) []Whereabouts {
	topo := l.Gateways.Tables.Topology()
	if len(keys) <= max(1, len(topo.Gateways)/2) {
		out := make([]Whereabouts, len(keys))
		var running sync.WaitGroup
		for i, key := range keys {
			running.Go(func() { out[i] = l.Find(ctx, key) })
		}
		running.Wait()
		return out
	}
	timeout := rpc.DefaultTimeout
	if l.Directory == nil || topo.Features < fsm.FeaturesFourth {
		timeout = searchTimeout // no gateway becomes suspected, so a frozen one costs this much every time
	}
	s := l.newSearch(keys)
	return s.listResults(s.askRoster(ctx, timeout, suspectTimeout))
}

// FindAt is [Locator.FindMany] for a caller that knows which gateways to ask. The results cover only these.
func (l *Locator) FindAt(ctx context.Context, keys []fsm.DeviceKey, ids []fsm.GatewayID) []Whereabouts {
	s := l.newSearch(keys)
	return s.listResults(s.askGateways(ctx, ids, rpc.DefaultTimeout))
}

// search collects the sessions of some device keys.
type search struct {
	*Locator
	keys     []fsm.DeviceKey
	sessions [][]foundSession // for each key
}

type foundSession struct {
	gateway fsm.GatewayID
	*Session
}

func (l *Locator) newSearch(keys []fsm.DeviceKey) *search {
	return &search{l, keys, make([][]foundSession, len(keys))}
}

// askRoster asks all gateways. It asks the suspected ones last, and only if a device is still missing.
func (s *search) askRoster(ctx context.Context, timeout, lastTimeout time.Duration) (complete bool) {
	trusted, suspected := s.splitSuspects(s.Gateways.Roster())
	complete = s.askGateways(ctx, trusted, timeout)
	if len(suspected) > 0 {
		complete = !s.foundAll() && s.askGateways(ctx, suspected, lastTimeout) && complete
	}
	return complete
}

// askGateways adds the sessions of some gateways, and reports whether each of them listed all that it has.
func (s *search) askGateways(ctx context.Context, ids []fsm.GatewayID, timeout time.Duration) (complete bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	complete = true
	for _, a := range rpc.Gather(ctx, ids, rpc.MaxAtOnce, s.listSessions) {
		complete = complete && a.Err == nil
		for i := range a.Reply {
			if one := &a.Reply[i]; IsRecordedDevice(s.Gateways.Tables, s.keys[one.Position], one.Tenant, one.Node) {
				s.sessions[one.Position] = append(s.sessions[one.Position], foundSession{a.Gateway, one})
			}
		}
	}
	return complete
}

func (s *search) listSessions(ctx context.Context, id fsm.GatewayID) ([]Session, error) {
	sessions, err := s.List(ctx, id, s.keys)
	s.noteOutcome(ctx, id, err)
	return sessions, err
}

func (s *search) foundAll() bool {
	return !slices.ContainsFunc(s.sessions, func(list []foundSession) bool { return len(list) == 0 })
}

// listResults puts the newest session first. The clocks of the gateways decide; if they agree, the higher ID does.
func (s *search) listResults(complete bool) []Whereabouts {
	out := make([]Whereabouts, len(s.keys))
	for i, list := range s.sessions {
		slices.SortFunc(list, func(a, b foundSession) int {
			return cmp.Or(cmp.Compare(b.Since, a.Since), cmp.Compare(b.gateway, a.gateway), cmp.Compare(b.ID, a.ID))
		})
		out[i].Complete = complete
		for _, one := range list {
			out[i].At = append(out[i].At, one.Location)
		}
	}
	return out
}
