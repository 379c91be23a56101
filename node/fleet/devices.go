package fleet

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

const (
	// maxRefusals is how many refusals one answer explains.
	maxRefusals = 500
	// maxCauseBytes bounds the text of one refusal, so that an answer fits into a call.
	maxCauseBytes = 1024
	// devicePlaces is how many sessions of one device an answer has.
	devicePlaces = 8
)

// DeviceState says where a device is connected, and why it was refused.
type DeviceState struct {
	Places  []proxy.Place // of its sessions
	Refused string        // reason of its last refusal, as metrics show it; empty if there was none
	Cause   string        // the same in words
	// Rule is the routing rule that the device would meet if it connected again, nil for none. RuleKnown is false
	// without a session, and for sessions on gateways of older releases.
	Rule      *fsm.Rule
	RuleKnown bool
	// Unsure says that a gateway gave no answer and is not known to have stopped. It may have a session of the device.
	Unsure bool
}

var devicesCall = rpc.Method[devicesRequest, devicesReply]{Name: "devices"}

// devicesRequest asks a gateway about devices. Keys and places are packed, because there are thousands in each batch.
type devicesRequest struct {
	Keys  []byte `cbor:"1,keyasint"`           // each with its length in two bytes
	Since int64  `cbor:"2,keyasint,omitempty"` // also tell refusals that are at most so many milliseconds old; clocks of gateways differ
}

type devicesReply struct {
	Places   []byte          `cbor:"1,keyasint,omitempty"` // of sessions: the position of the key, cluster and node, four bytes each
	Refusals []deviceRefusal `cbor:"2,keyasint,omitempty"` // at most maxRefusals
	// Rules has the positions of connected devices, four bytes each, by the rule that they would meet; "" is none.
	Rules map[fsm.RuleName][]byte `cbor:"3,keyasint,omitempty"`
}

type deviceRefusal struct {
	At     uint32 `cbor:"1,keyasint"` // position of the key
	Reason string `cbor:"2,keyasint"`
	Cause  []byte `cbor:"3,keyasint,omitempty"`
	Last   int64  `cbor:"4,keyasint"` // Unix time in milliseconds
}

func (f *Fleet) answerDevices(_ context.Context, r devicesRequest) (out devicesReply, _ error) {
	positions := map[string]uint32{} // of devices that may have been refused
	topo, log := f.tables.Topology(), f.entrance.Connections()
	var rules *route.SessionForecaster
	if r.Since == 0 && len(topo.Rules.List()) > 0 {
		rules, out.Rules = route.NewSessionForecaster(topo), map[fsm.RuleName][]byte{}
	}
	for b, at := r.Keys, uint32(0); len(b) >= 2; at++ {
		n := int(binary.BigEndian.Uint16(b))
		if b = b[2:]; n > len(b) {
			return out, fsm.NewError(fsm.CodeInvalid, "", "the request cannot be decoded")
		}
		key := fsm.DeviceKey(b[:n])
		b = b[n:]
		page, _ := f.entrance.ListSessions(proxy.SessionFilter{Key: key}, 0, devicePlaces)
		for i := range page {
			if !locator.IsRecordedDevice(f.tables, key, page[i].Tenant, page[i].Node) {
				continue
			}
			out.Places = binary.BigEndian.AppendUint32(out.Places, at)
			out.Places = binary.BigEndian.AppendUint32(out.Places, uint32(page[i].Cluster))
			out.Places = binary.BigEndian.AppendUint32(out.Places, uint32(page[i].Node))
			if s := &page[i]; rules != nil {
				name := rules.FindRule(&route.SessionFacts{
					Key: key, ClientID: s.ClientID, Username: log.FindUsername(string(key), s.ClientID, int64(s.Begun)),
					Listener: s.Listener, Source: s.Remote.Addr(), Protocol: s.Version, Tenant: s.Tenant,
				})
				out.Rules[name] = binary.BigEndian.AppendUint32(out.Rules[name], at)
			}
		}
		if r.Since > 0 {
			positions[string(key)] = at
		}
	}
	if len(positions) == 0 || log == nil {
		return out, nil
	}
	wanted := func(key string) bool { _, ok := positions[key]; return ok }
	for key, e := range log.Refusals(time.Now().Add(-time.Duration(r.Since)*time.Millisecond), wanted) {
		if len(out.Refusals) == maxRefusals {
			break
		}
		cause := e.Text
		if n := len(e.Tries); n > 0 && e.Tries[n-1].Text != "" {
			cause = e.Tries[n-1].Text
		}
		cause = strings.ToValidUTF8(cause[:min(len(cause), maxCauseBytes)], "")
		out.Refusals = append(out.Refusals, deviceRefusal{At: positions[key], Reason: e.Reason, Cause: []byte(cause), Last: e.Last.UnixMilli()})
	}
	return out, nil
}

// FindDevices asks all gateways where devices are connected. With a since above 0, it also says why those that have no session were refused in that time.
// Otherwise it says which rules the connected ones would meet.
// The result has a state for each key. missing are gateways that did not answer now or a moment ago.
func (f *Fleet) FindDevices(ctx context.Context, keys []fsm.DeviceKey, since time.Duration) (states []DeviceState, missing []fsm.GatewayID) {
	for most := fsm.MaxBatch; len(keys) > 0; {
		n := min(most, countFittingKeys(keys))
		part, silent, full := f.askForDevices(ctx, keys[:n], since)
		if full && n > maxRefusals { // refusals may be missing, so ask for no more devices than an answer explains
			most = maxRefusals
			continue
		}
		states, missing, keys = append(states, part...), append(missing, silent...), keys[n:]
	}
	slices.Sort(missing)
	return states, slices.Compact(missing)
}

// countFittingKeys returns how many keys fit into one devicesRequest.
func countFittingKeys(keys []fsm.DeviceKey) int {
	size := 64 // for the rest of the request
	for i, key := range keys {
		if size += 2 + len(key); i > 0 && size > peer.MaxCallRequest {
			return i
		}
	}
	return len(keys)
}

// askForDevices is FindDevices for keys that fit into one call. full says that an answer had maxRefusals refusals.
func (f *Fleet) askForDevices(
	ctx context.Context, keys []fsm.DeviceKey, since time.Duration,
) (states []DeviceState, missing []fsm.GatewayID, full bool) {
	request := devicesRequest{Since: since.Milliseconds()}
	for _, key := range keys {
		request.Keys = append(binary.BigEndian.AppendUint16(request.Keys, uint16(len(key))), key...)
	}
	states = make([]DeviceState, len(keys))
	last := make([]int64, len(keys)) // refusal
	var mu sync.Mutex                // guards both, and full
	missing, unsure := f.locator.Survey(ctx, func(ctx context.Context, id fsm.GatewayID) error {
		reply, err := devicesCall.Ask(ctx, &f.gateways, id, request)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for b := reply.Places; len(b) >= 12; b = b[12:] {
			if at := int(binary.BigEndian.Uint32(b)); at < len(states) {
				states[at].Places = append(states[at].Places, proxy.Place{
					Cluster: fsm.ClusterID(binary.BigEndian.Uint32(b[4:])), Node: fsm.NodeID(binary.BigEndian.Uint32(b[8:])),
				})
			}
		}
		full = full || len(reply.Refusals) >= maxRefusals
		reply.copyRules(f.tables.Topology().Rules, states)
		for _, r := range reply.Refusals {
			if at := int(r.At); at < len(states) && r.Last > last[at] {
				states[at].Refused, states[at].Cause, last[at] = r.Reason, string(r.Cause), r.Last
			}
		}
		return nil
	})
	for i := range states {
		states[i].Unsure = unsure && len(states[i].Places) == 0
	}
	return states, missing, full
}

func (r *devicesReply) copyRules(rules *fsm.Rules, states []DeviceState) {
	for name, b := range r.Rules {
		var rule *fsm.Rule
		if i := rules.Find(name); i >= 0 {
			rule = &rules.Items[i]
		}
		for ; len(b) >= 4; b = b[4:] {
			if at := int(binary.BigEndian.Uint32(b)); at < len(states) {
				states[at].Rule, states[at].RuleKnown = cmp.Or(states[at].Rule, rule), true
			}
		}
	}
}
