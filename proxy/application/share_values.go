package application

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A member that has connected or has missed a retained message is filled: the gateway lists its retained
// values and those of a member that has them all, and sends the difference through the lanes.

const (
	maxListedBytes = 128 << 20 // of one member's values
	// fillRate is in values per second. Beyond 1,000, EMQX acknowledges a retained message and does not store it.
	fillRate  = 800
	fillRetry = 10 * time.Second
)

var errNotNow = errors.New("a member is not connected, or messages are waiting to cross")

// fillMembers fills one member after the other, until the Share ends.
func (sh *Share) fillMembers() {
	retryAt := map[fsm.Leg]time.Time{}
	for pause(sh.ctx, sh.srv.timers.retry) {
		sh.mu.Lock()
		for _, l := range slices.Clone(sh.legs) {
			m := sh.members[l]
			if m == nil || m.Filled && !m.doubted || !sh.isReady(l) || time.Now().Before(retryAt[l.place]) {
				continue
			}
			if source := sh.chooseSource(); source != nil && source != l {
				m.fillProblem = ""
				if filled := sh.tryFill(l, source); m.fillProblem != "" {
					retryAt[l.place] = time.Now().Add(fillRetry)
				} else if !filled {
					retryAt[l.place] = time.Now().Add(sh.srv.timers.check)
				}
			}
		}
		sh.mu.Unlock()
	}
}

func (sh *Share) isReady(l *leg) bool {
	return l.link != nil && l.subscribed && !l.retired && !sh.members[l].late && sh.ctx.Err() == nil
}

// chooseSource returns a connected member that has all values, or nil. If no member has, it appoints one.
func (sh *Share) chooseSource() *leg {
	legs := slices.DeleteFunc(slices.Clone(sh.legs), func(l *leg) bool { return l.retired })
	slices.SortFunc(legs, func(a, b *leg) int { return compareAge(a.place, b.place) })
	isFilled := func(l *leg) bool { return sh.members[l].Filled && !sh.members[l].Outdated }
	anyFilled := slices.ContainsFunc(legs, func(l *leg) bool { return isFilled(l) && !sh.members[l].onlyReceives })
	for _, suits := range []func(*leg) bool{
		func(l *leg) bool { return isFilled(l) && !sh.members[l].doubted && !sh.members[l].onlyReceives },
		func(l *leg) bool { return isFilled(l) && !sh.members[l].onlyReceives },
		func(l *leg) bool { return !sh.members[l].Outdated && !sh.members[l].onlyReceives && !anyFilled },
		func(l *leg) bool { return !sh.members[l].onlyReceives && !anyFilled },
	} {
		if i := slices.IndexFunc(legs, func(l *leg) bool { return suits(l) && sh.isReady(l) }); i >= 0 {
			m := sh.members[legs[i]]
			m.partial = m.partial || !m.Filled
			m.noteFilled()
			return legs[i]
		}
	}
	return nil
}

func (m *member) noteFilled() {
	m.Filled, m.Outdated, m.missedTopics = true, false, nil
	m.fresh, m.doubted, m.emptied = false, false, false
}

// tryFill reports whether the member is filled. The caller holds the session's lock, which is released while waiting.
func (sh *Share) tryFill(l, source *leg) bool {
	m, from := sh.members[l], sh.members[source]
	setbacks := m.setbacks + from.setbacks
	sh.touched = map[string]bool{}
	defer func() { sh.touched = nil }()
	own, others, err := sh.listBoth(l, source)
	if err != nil {
		if !errors.Is(err, errNotNow) {
			m.fillProblem = err.Error()
		}
		return false
	}
	if m.setbacks+from.setbacks != setbacks {
		return false
	}
	for topic := range sh.touched {
		delete(own, topic)
		delete(others, topic)
	}
	plan := m.planFill(own, others, from.partial, sh.written)
	sh.sendValues(plan.toMember, source, func(to *leg) bool { return to == l })
	sh.sendValues(plan.toOthers, l, func(to *leg) bool { return to != l && sh.members[to].Filled })
	if !sh.flush(sh.ctx) || m.setbacks+from.setbacks != setbacks {
		return false
	}
	m.noteFilled()
	m.undecided = map[string]bool{}
	for _, topic := range plan.undecided {
		if !sh.touched[topic] {
			m.undecided[topic] = true
		}
	}
	m.Outdated = plan.hasLeftovers && len(m.undecided) > 0 // or the next gateway could copy them from here
	if sent := len(plan.toMember) + len(plan.toOthers); sent+len(plan.undecided) > 0 {
		sh.log.Info("retained values of shared topic copied", "broker", l.name, "values", sent, "different", len(plan.undecided))
	}
	return true
}

// listBoth lists two members between two flushes, so that a value which is crossing is in both listings or in sh.touched.
func (sh *Share) listBoth(a, b *leg) (ofA, ofB values, err error) {
	if !sh.flush(sh.ctx) {
		return nil, nil, errNotNow
	}
	if ofA, err = sh.listMember(a); err == nil {
		ofB, err = sh.listMember(b)
	}
	if err == nil && !sh.flush(sh.ctx) {
		err = errNotNow
	}
	return ofA, ofB, err
}

func (sh *Share) listMember(l *leg) (values, error) {
	k, c := l.link, sh.srv.opts.Tables.Topology().ClusterByID(l.place.Cluster)
	if k == nil || c == nil {
		return nil, errNotNow
	}
	sh.mu.Unlock()
	defer sh.mu.Lock()
	found, err := sh.listValues(c, k.node, k.version)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", l.name, err)
	}
	// The values of a device belong at its place, and move with it.
	maps.DeleteFunc(found, func(topic string, p storedValue) bool {
		_, isDevice := sh.srv.opts.Tables.Device(sh.srv.opts.Router.DeviceKey(topic))
		return isDevice || isGatewayTopic(p.Topic)
	})
	return found, nil
}

// sendValues leaves out the topics that have had a live message since the listing began.
func (sh *Share) sendValues(list []packet.Publish, from *leg, isTarget func(*leg) bool) {
	t := sh.srv.opts.Tables.Topology()
	for i, p := range list {
		if i%(fillRate/10) == fillRate/10-1 {
			sh.waitUntil(sh.ctx, time.Second/10, func() bool { return false })
			sh.waitUntil(sh.ctx, sh.srv.timers.hold, func() bool { return sh.heldBytes+sh.lateBytes < queueBytes })
		}
		if sh.touched[string(p.Topic)] || sh.ctx.Err() != nil {
			continue
		}
		p.QoS = 1
		c := &crossing{
			Publish: p, origin: from, mark: mark{time.Now(), []fsm.Leg{from.place}}, cost: p.Size(mqtt.V5) + messageOverhead,
		}
		sh.addCrossing(c)
		older := sh.listOlderShares(t, c)
		for _, to := range sh.legs {
			if isTarget(to) && !joinsAny(t, older, to.place) {
				sh.addCopy(c, sh.members[to].lane, to, c.mark)
			}
		}
		sh.review(c)
	}
}

// listValues reads the retained messages of a broker on a connection of its own. There only stored values have the retain
// flag. It asks for QoS 0, because a broker's queue for QoS 1 drops all but the first thousand.
func (sh *Share) listValues(c *fsm.Cluster, n fsm.Node, v mqtt.Version) (values, error) {
	ctx, cancel := context.WithTimeout(sh.ctx, 10*time.Minute)
	defer cancel()
	conn, login, err := sh.opts.Dial(ctx, c, n, sh.topic.Credential)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	login.Version, login.CleanStart, login.ClientID = v, true, []byte(sh.key.ClientID[:22]+"l")
	in := bufio.NewReaderSize(conn, bufferBytes)
	_ = conn.SetDeadline(time.Now().Add(sh.srv.timers.hold))
	if _, err = conn.Write(mqtt.AppendConnect(nil, login)); err == nil {
		_, err = readConnack(in, v)
	}
	if err != nil {
		return nil, err
	}
	request := packet.Request{Type: mqtt.SUBSCRIBE, ID: 1, Filters: []packet.Filter{{Text: sh.topic.Filter}}}
	out, listing := request.Append(nil, v), valueListing{found: values{}, version: v}
	// MQTT does not mark the last value. Silence alone proves nothing, because the broker may be frozen. So the listing ends
	// when the broker answers a ping after a pause, and has sent no value since the ping before.
	for before := -1; ; out = nil {
		_ = conn.SetDeadline(time.Now().Add(sh.srv.timers.stall))
		if _, err = conn.Write(mqtt.AppendPing(out)); err == nil {
			err = listing.readUntilPing(in)
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, errors.New("the broker does not answer")
		}
		if err != nil {
			return nil, err
		}
		if listing.count == before && listing.granted {
			_, _ = conn.Write(mqtt.ClientDisconnect(v))
			return listing.found, nil
		}
		wait := listingPause
		if before = listing.count; before >= usualQueue/2 { // EMQX sends 1,000 each second
			wait = 5 * listingPause
		}
		if !pause(ctx, wait) {
			return nil, ctx.Err()
		}
	}
}

// valueListing collects the answer to a SUBSCRIBE.
type valueListing struct {
	version      mqtt.Version
	found        values
	count, bytes int
	granted      bool
}

func (l *valueListing) readUntilPing(in *bufio.Reader) error {
	for {
		h, err := packet.ReadHeader(in)
		if err != nil {
			return err
		}
		if l.bytes+h.Length > maxListedBytes {
			return fmt.Errorf("its retained values exceed %d MiB", maxListedBytes>>20)
		}
		body, err := packet.ReadBody(in, h)
		if err != nil {
			return err
		}
		switch h.Type() {
		case mqtt.PINGRESP:
			return nil
		case mqtt.SUBACK:
			ack, err := packet.ParseAck(h, body, l.version)
			if l.granted = true; err != nil || ack.Code() >= mqtt.CodeUnspecifiedError {
				return errors.New("the broker refuses the filter")
			}
		case mqtt.PUBLISH:
			p, err := packet.ParsePublish(h, body, l.version)
			if err != nil {
				return err
			}
			if copied, _ := cutMark(&p); p.Retain && len(p.Payload) > 0 {
				l.found[string(p.Topic)] = storedValue{p, copied.sent}
				l.count, l.bytes = l.count+1, l.bytes+h.Length+messageOverhead
			}
		}
	}
}
