package application

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// valueStore makes a broker answer messages and list retained values. The broker's lock guards it.
type valueStore struct {
	broker    *broker
	leg       *peer
	values    map[string]packet.Publish
	denies    bool
	refusals  int
	closesOn  string // the start of a payload
	forbidden string // a topic that gets a DISCONNECT
	closings  int
	heard     string // the payloads that subscribers get from the gateway, each followed by a semicolon
}

func (s *valueStore) answerPublish(from *peer, r received) []byte {
	p, _ := packet.ParsePublish(r.Header, r.body, mqtt.V5)
	if s.closesOn != "" && strings.HasPrefix(string(p.Payload), s.closesOn) {
		s.closings++
		from.Close()
		return nil
	}
	if string(p.Topic) == s.forbidden {
		s.closings++
		return packet.Disconnect{Code: mqtt.CodeNotAuthorized}.Append(nil, mqtt.V5)
	}
	ack := packet.Ack{Type: mqtt.PUBACK, ID: p.ID}
	if s.denies {
		s.refusals, ack.Codes = s.refusals+1, []byte{mqtt.CodeNotAuthorized}
	} else if s.heard += string(p.Payload) + ";"; p.Retain {
		s.values[string(p.Topic)] = p
	}
	if p.QoS == 0 {
		return nil
	}
	return ack.Append(nil, mqtt.V5)
}

func (s *valueStore) appendValues(dst []byte, f packet.Filter) []byte {
	for topic, p := range s.values {
		if p.QoS = 0; f.QoS == 0 && len(p.Payload) > 0 && packet.Matches(f.Text, topic) { // only listings ask for QoS 0
			dst = p.Append(dst, mqtt.V5)
		}
	}
	return dst
}

func (s *valueStore) locked(do func()) {
	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()
	do()
}

// write publishes a retained message as a client of the broker.
func (s *valueStore) write(topic, payload string, qos byte) {
	p := packet.Publish{Topic: []byte(topic), Payload: []byte(payload), Retain: true, QoS: qos, ID: 1}
	s.locked(func() { s.values[topic] = p })
	s.leg.send(&p)
	pass(time.Millisecond)
}

func (s *valueStore) allow() { s.locked(func() { s.denies = false }) }

// refusalWorld shares all topics, and west refuses the copies.
type refusalWorld struct {
	*world
	share             *Share
	east, west, north *valueStore
}

func runRefusals(t *testing.T, test func(*testing.T, *refusalWorld)) {
	runShare(t, "#", func(t *testing.T, w *world, sh *Share, north *broker) {
		pass(2 * lateValueTime)
		addStore := func(b *broker) *valueStore {
			s := &valueStore{broker: b, leg: b.link(), values: map[string]packet.Publish{}, denies: b == w.west}
			s.locked(func() { b.store = s })
			return s
		}
		r := &refusalWorld{w, sh, addStore(w.east), addStore(w.west), addStore(north)}
		defer func() { r.share.Close() }()
		test(t, r)
	})
}

func TestRefusedValueArrivesOnceItIsAccepted(t *testing.T) {
	const group, device = "groups/scene", "devices/w/config"
	for _, c := range []struct {
		name, topic       string
		meanwhile         func(*refusalWorld)
		east, west, north string // what their subscribers hear
	}{
		{"group", group, func(*refusalWorld) {}, "", "day;", "day;"},
		{"device", device, func(*refusalWorld) {}, "", "day;", ""},
		{"unknown device", "devices/x/config", func(*refusalWorld) {}, "", "day;", "day;"},
		{"device has left", device, func(w *refusalWorld) { w.Assign("w", "east") }, "", "", ""},
		{"replaced", group, func(w *refusalWorld) { w.north.write(group, "night", 1) }, "night;", "night;", "day;"},
		{"replaced with QoS 0", group, func(w *refusalWorld) { w.east.write(group, "night", 0) }, "", "night;", "day;night;"},
		{"accepted with QoS 0", group, func(w *refusalWorld) { w.west.allow(); w.east.write(group, "night", 0) }, "", "night;", "day;night;"},
		{"replaced at the member", device, func(w *refusalWorld) { w.west.write(device, "night", 1) }, "", "", ""},
		{"deleted", group, func(w *refusalWorld) { w.east.write(group, "", 1) }, "", ";", "day;;"},
		{"expired", device, func(w *refusalWorld) { w.east.locked(func() { clear(w.east.values) }) }, "", "", ""},
		{"origin is down", group, func(w *refusalWorld) { w.east.broker.behave(behaviour{down: true}) }, "", "day;", "day;"},
	} {
		t.Run(c.name, func(t *testing.T) {
			runRefusals(t, func(t *testing.T, w *refusalWorld) {
				w.east.write(c.topic, "day", 1)
				pass(maxRefusalPause / 2)
				c.meanwhile(w)
				w.west.allow()
				pass(3 * maxRefusalPause)
				for s, want := range map[*valueStore]string{w.east: c.east, w.west: c.west, w.north: c.north} {
					s.locked(func() { wantEqual(t, "heard at "+string(s.leg.node), s.heard, want) })
				}
				wantEqual(t, "warning", findMember(w.share, "west").Warning, "")
			})
		})
	}
}

func TestLastingRefusalBacksOffAndOutlivesTheGateway(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		w.north.write("groups/scene", "day", 1)
		pass(5 * maxRefusalPause)
		w.west.locked(func() { wantEqual(t, "a few attempts", w.west.refusals > 2 && w.west.refusals < 15, true) })
		wantEqual(t, "missed", findMember(w.share, "west").Missed, 1)
		wantText(t, findMember(w.share, "west").Warning, `"groups/scene"`)

		w.share.Close()
		w.share = w.gateways[1].OpenShare(w.Topology().SharedTopic("#"), w.share.opts)
		pass(maxRefusalPause)
		w.west.allow()
		pass(2 * maxRefusalPause)
		for _, s := range []*valueStore{w.east, w.west} {
			s.locked(func() {
				wantEqual(t, "heard", s.heard, "day;")
				wantEqual(t, "stored", string(s.values["groups/scene"].Payload), "day")
			})
		}
	})
}

func TestRetryKeepsAValueThatTheGatewayDidNotSee(t *testing.T) {
	const topic = "devices/w/config"
	for _, refused := range []string{"day", ""} {
		for own, want := range map[string]string{"seen": refused, "unseen": "unseen"} {
			runRefusals(t, func(t *testing.T, w *refusalWorld) {
				w.west.write(topic, "seen", 1)
				w.east.write(topic, refused, 1)
				w.west.locked(func() {
					w.west.values[topic] = packet.Publish{Topic: []byte(topic), Payload: []byte(own), Retain: true}
				})
				w.west.allow()
				pass(3 * maxRefusalPause)
				w.west.locked(func() { wantEqual(t, "value", string(w.west.values[topic].Payload), want) })
				wantEqual(t, "a warning", findMember(w.share, "west").Warning != "", own == "unseen")
			})
		}
	}
}

func TestRefusalIsAProblemUntilACopyArrives(t *testing.T) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		for i, refuses := range []bool{true, false} {
			w.east.leg.publish(uint16(i+1), "groups/hall", "on")
			pass(time.Second)
			wantEqual(t, "west has a problem", findMember(w.share, "west").Problem != "", refuses)
			wantEqual(t, "problem of north", findMember(w.share, "north").Problem, "")
			w.west.allow()
		}
	})
}

func TestDeviceValueArrivesAfterALongOutage(t *testing.T) {
	const topic = "devices/w/config"
	for _, missed := range []string{"night", ""} {
		runRefusals(t, func(t *testing.T, w *refusalWorld) {
			w.west.allow()
			w.east.write(topic, "day", 1)
			w.west.broker.behave(behaviour{down: true})
			w.west.leg.Close()
			pass(20 * time.Second)
			w.east.write(topic, missed, 1)
			pass(20 * time.Second)
			wantEqual(t, "missed", findMember(w.share, "west").Missed, 1)
			w.west.broker.behave(behaviour{})
			pass(maxRefusalPause)
			w.west.locked(func() { wantEqual(t, "heard", w.west.heard, "day;"+missed+";") })
		})
	}
}
