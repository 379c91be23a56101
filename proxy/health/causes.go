package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
)

// NodeFailure says why this gateway could not use a broker node for a device, and has not used it for one since.
type NodeFailure struct {
	Node  fsm.NodeID
	Cause cause.Cause
	At    time.Time // of the last failed attempt
}

const (
	// causeFresh is how long the words for a cause are kept before they are made again. Thousands of devices may fail
	// at a node in a second.
	causeFresh = time.Second
	// causeRepeat is the shortest time between two log lines about the same cause at one node.
	causeRepeat = time.Hour
)

// nodeCause is the last failure of a node, kept after the node has recovered, so that an unsteady node does not fill
// the log.
type nodeCause struct {
	NodeFailure
	outcome     string    // result of the attempt
	made        time.Time // when Cause was made
	over        bool      // the node has served a device since
	inARow      int       // failures without a success
	devices     deviceSet // that failed since the last success
	senders     deviceSet // the same, but a device that changes its key counts once
	maybeDevice bool      // the cause may lie with the device
	logged      cause.Reason
	loggedAt    time.Time
}

// RecordCause keeps why an attempt failed. describe is called only if the cause may be another one than at the last
// failure. It reports whether to log it: once for each cause, and one that may lie with the device only when
// several devices have failed. sent is whether the node had the device's CONNECT. sender is the same for all keys that
// may belong to one device.
func (h *Tracker) RecordCause(
	id fsm.NodeID, device, sender uint64, outcome string, sent bool, describe func() cause.Cause,
) (cause.Cause, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.now()
	c := h.causes[id]
	if c == nil {
		c = &nodeCause{over: true}
		h.causes[id] = c
	}
	if c.over {
		c.over, c.inARow, c.devices, c.senders = false, 0, nil, nil
		h.standing++
		h.updateCounts()
	}
	if c.outcome != outcome || c.inARow == 0 || now.Sub(c.made) >= causeFresh {
		c.outcome, c.made, c.Cause = outcome, now, describe()
	}
	c.Node, c.At = id, now
	c.inARow++
	c.devices.addDevice(device)
	c.senders.addDevice(sender)
	c.maybeDevice = sent && c.Cause.Reason != cause.NeedsTLS && c.Cause.Reason != cause.WantsCertificate
	if c.maybeDevice && !c.devices.isFull() || c.logged == c.Cause.Reason && now.Sub(c.loggedAt) < causeRepeat {
		return cause.Cause{}, false
	}
	c.logged, c.loggedAt = c.Cause.Reason, now
	return c.Cause, true
}

// ServesNobody reports whether a node has failed in the last few attempts. If it then closes the connection of one more
// instead of answering the CONNECT, that says nothing about the device: the node may have as many connections as it may
// have.
func (h *Tracker) ServesNobody(id fsm.NodeID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.causes[id]
	return c != nil && !c.over && c.inARow >= MaxDoubts
}

// failsSeveralDevices is like ServesNobody, but the retries of one device count once.
func (h *Tracker) failsSeveralDevices(id fsm.NodeID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.causes[id]
	return c != nil && !c.over && c.senders.isFull()
}

// markRecovered notes that a node has served a device. The caller holds h.mu.
func (h *Tracker) markRecovered(id fsm.NodeID) {
	if c := h.causes[id]; c != nil && !c.over {
		c.over = true
		h.standing--
		h.updateCounts()
	}
}

// forgetCauses drops the causes of nodes that have left their cluster. The caller holds h.mu.
func (h *Tracker) forgetCauses(member func(fsm.NodeID) bool) {
	for id, c := range h.causes {
		if member(id) {
			continue
		}
		if !c.over {
			h.standing--
		}
		delete(h.causes, id)
	}
}

// Failures returns the nodes that have served no device since their last failure.
func (h *Tracker) Failures() []NodeFailure {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := make([]NodeFailure, 0, h.standing)
	for _, c := range h.causes {
		if !c.over {
			out = append(out, c.NodeFailure)
		}
	}
	slices.SortFunc(out, func(a, b NodeFailure) int { return cmp.Compare(a.Node, b.Node) })
	return out
}

// Problem returns why the last device could not use a node, "" if it could.
func (h *Tracker) Problem(id fsm.NodeID) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c := h.causes[id]; c != nil && !c.over {
		return c.Cause.Text
	}
	return ""
}

// standingCauses returns a copy of what Failures is made from.
func (h *Tracker) standingCauses() map[fsm.NodeID]nodeCause {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := map[fsm.NodeID]nodeCause{}
	for id, c := range h.causes {
		if !c.over {
			out[id] = *c
		}
	}
	return out
}
