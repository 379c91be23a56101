package application

import (
	"fmt"
	"slices"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
)

// The tables know nothing of a key without a record, and a gateway can neither move nor delete a value once its publisher
// has left. So it remembers where such values went, and warns before and after the device gets another home.

// maxEarlyBytes bounds the early values of a gateway. Beyond it they are a sample.
const maxEarlyBytes = 4 << 20

// EarlyValue says which brokers took a retained message for a key that had no record.
type EarlyValue struct {
	Key  fsm.DeviceKey
	Legs []fsm.Leg // must not be changed
}

type earlyValue struct {
	EarlyValue
	sender, id fsm.ApplicationID // as in failureKey and Failure
	replaced   bool              // the device's broker has a newer value
}

func (v *earlyValue) estimateBytes(topic string) int {
	return messageOverhead + 2*len(topic) + 8*len(v.Legs) + len(v.id.User) + len(v.id.ClientID)
}

// earlyValues keeps each early value until its device has a broker. Its lock is taken before that of the failureLog, and
// never under that of a session.
type earlyValues struct {
	mu      sync.Mutex
	byTopic map[string]*earlyValue
	bytes   int
}

func (e *earlyValues) add(topic string, v earlyValue) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.byTopic == nil {
		e.byTopic = map[string]*earlyValue{}
	}
	e.remove(topic)
	e.bytes += v.estimateBytes(topic)
	for other := range e.byTopic {
		if e.bytes <= maxEarlyBytes {
			break
		}
		e.remove(other)
	}
	e.byTopic[topic] = &v
}

// remove forgets a topic. The caller holds e.mu.
func (e *earlyValues) remove(topic string) {
	if v := e.byTopic[topic]; v != nil {
		e.bytes -= v.estimateBytes(topic)
		delete(e.byTopic, topic)
	}
}

// noteChange follows a deletion, or a retained message for a device that is known by now.
func (e *earlyValues) noteChange(m *message) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if isDeletion(m) {
		e.remove(string(m.Topic))
	} else if v := e.byTopic[string(m.Topic)]; v != nil {
		v.replaced = true
	}
}

// ListEarlyValues returns the retained messages that went through this gateway and wait for a new device, in any order.
func (srv *Server) ListEarlyValues() (list []EarlyValue) {
	srv.early.mu.Lock()
	defer srv.early.mu.Unlock()
	for _, v := range srv.early.byTopic {
		list = append(list, v.EarlyValue)
	}
	return list
}

// settleEarlyValues forgets the values whose device has got a broker, and flags those that are also or only elsewhere.
func (srv *Server) settleEarlyValues() {
	e, topo := &srv.early, srv.opts.Tables.Topology()
	e.mu.Lock()
	defer e.mu.Unlock()
	for topic, v := range e.byTopic {
		if !srv.isRecorded(v.Key) {
			continue
		}
		homes, _, _ := srv.opts.Router.FindLatest(srv.ctx, v.Key, false)
		found := slices.ContainsFunc(homes, func(home fsm.Leg) bool { return slices.Contains(v.Legs, home) })
		if found && len(homes) > 1 { // it has a cluster, and no node yet
			continue
		}
		e.remove(topic)
		if len(homes) == 0 || found && len(v.Legs) == 1 {
			continue
		}
		reason, effect := flagCopies, "if the device deletes it, copies stay"
		if !found && !v.replaced {
			reason, effect = flagMissed, "the device will not find it at "+nameLegs(topo, homes)
		}
		text := fmt.Sprintf("retained publish to %.128q: %s, because it went to %s before the device had a record",
			topic, effect, nameLegs(topo, v.Legs))
		srv.metrics.failures.add(failureKey{sender: v.sender, reason: reason}, v.id, text)
	}
}

// isRecorded reports whether the tables know a key as that of a device.
func (srv *Server) isRecorded(key fsm.DeviceKey) bool {
	_, recorded := srv.opts.Tables.Device(key)
	return recorded
}
