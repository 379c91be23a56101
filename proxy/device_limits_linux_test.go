package proxy

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

var onePerSecond = fsm.DeviceLimits{MessagesPerSecond: 1, BurstSeconds: 1}

const numberedBytes = 20

// makeNumbered returns QoS 0 messages. At one per second, no test waits for a thousand.
func makeNumbered(n int) (stream []byte) {
	for i := range n {
		stream = fmt.Appendf(stream, "\x30\x12\x00\x01t%015d", i)
	}
	return stream
}

func (w *testGateway) setLimits(limits fsm.DeviceLimits) {
	w.EditSpec(func(s *fsm.ClusterSpec) { s.DeviceLimits = limits })
}

func (w *testGateway) awaitLimited(want int) {
	eventually(w.t, "sessions with limits", func() bool {
		n := 0
		for s := range w.gw.sessions.Scan(0, false) {
			limited := make(chan bool)
			if s.Loop().Post(func() { limited <- s.Limiter() != nil }) && <-limited {
				n++
			}
		}
		return n == want
	})
}

// expectTrickle waits for one more message, and fails if half of the stream came with it.
func expectTrickle(t *testing.T, v *brokerConn, stream []byte) {
	t.Helper()
	before := max(len(v.got()), numberedBytes)
	eventually(t, "the next message", func() bool { return len(v.got()) >= before+numberedBytes })
	if got := len(v.got()); got > len(stream)/2 {
		t.Fatalf("the broker has %d of %d bytes", got, len(stream))
	}
}

func expectStream(t *testing.T, v *brokerConn, stream []byte) {
	t.Helper()
	eventually(t, "every message in order", func() bool { return bytes.HasPrefix(v.got(), stream) })
}

func TestLimitsSlowLiveSessionsThroughAnUpgrade(t *testing.T) {
	t.Parallel()
	x, stream := newLineage(t).start(), makeNumbered(1000)
	atBroker := map[*device]*brokerConn{}
	for _, kind := range kinds {
		d, v := x.join(t, kind, entry{}, packet3(kind), accept3)
		atBroker[d] = v
	}
	exempt, exemptAtBroker := x.join(t, "tcp", entry{}, packet3("camera"), accept3)
	x.Write(&fsm.PutRule{Rule: fsm.Rule{
		Name: "cameras", Action: fsm.RuleContinue, Match: fsm.RuleMatch{ClientID: "cam*"},
		DeviceLimits: fsm.DeviceLimits{Mode: fsm.LimitReport},
	}})
	x.setLimits(fsm.DeviceLimits{MessagesPerSecond: 5, BurstSeconds: 60}) // a second burst would pass half of the stream
	x.awaitLimited(len(kinds) + 1)
	for d, v := range atBroker {
		_, _ = d.Write(stream)
		expectStream(t, v, stream[:300*numberedBytes])
	}
	if moved := x.start().finish().Movable; moved != len(kinds)+1 {
		t.Fatalf("%d sessions moved", moved)
	}
	_, _ = exempt.Write(stream)
	expectStream(t, exemptAtBroker, stream)
	eventually(t, "the report", func() bool { return x.metric("turnout_device_excess_total", "action", "reported") > 500 })
	for _, v := range atBroker {
		expectTrickle(t, v, stream)
	}
	x.setLimits(fsm.DeviceLimits{})
	for _, v := range atBroker {
		expectStream(t, v, stream)
	}
	x.awaitLimited(0)
}

func TestLimitsFollowDevicesToTheStandby(t *testing.T) {
	t.Parallel()
	x, stream := newLineage(t), makeNumbered(1000)
	x.AddCluster("lost", 0)
	spec := x.Topology().Cluster("lost").Spec
	spec.Standby, spec.DeviceLimits = "west", onePerSecond
	x.Write(&fsm.PutCluster{Name: "lost", Spec: spec})
	x.Write(&fsm.SwitchStandby{Cluster: "lost", On: true, IfVersion: x.Topology().Cluster("lost").Version})
	x.Assign("d", "lost")
	d, v := x.start().join(t, "tcp", entry{}, packet3("d"), accept3)
	_, _ = d.Write(stream)
	expectTrickle(t, v, stream)
}

func TestBacklogReachesTheBrokerBeforeTheEnd(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*lineage, *device){
		"reset": func(_ *lineage, d *device) { d.reset() },
		"close": func(x *lineage, _ *device) {
			x.gw.CloseSession(x.listSessions()[0].ID, fsm.CloseDisconnect, CloseAsked)
		},
		"reconnect": func(x *lineage, d *device) { _ = d.Close(); _, _ = x.arrive("tcp", entry{}).Write(packet3("d")) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x, stream := newLineage(t), makeNumbered(1000)
			x.setLimits(onePerSecond)
			d, v := x.start().join(t, "tcp", entry{}, packet3("d"), accept3)
			_, _ = d.Write(stream)
			expectTrickle(t, v, stream)
			end(x, d)
			expectStream(t, v, stream)
			eventually(t, "the end", v.isClosed)
		})
	}
}

func TestSlowedDeviceStaysAlive(t *testing.T) {
	t.Parallel()
	x, stream, connect := newLineage(t), makeNumbered(1000), packet3("d")
	x.setLimits(fsm.DeviceLimits{BytesPerSecond: 1, BurstSeconds: 1}) // 20 seconds for each message
	connect[10], connect[11] = 0, 1                                   // keep alive
	d, v := x.start().join(t, "tcp", entry{}, connect, accept3)
	acks := bytes.Repeat([]byte{0x40, 2, 0, 1}, 300)
	_, _ = d.Write(append(acks, stream...))
	expect(t, d, []byte{0xD0, 0, 0xD0, 0})
	expectStream(t, v, append(acks, stream[:3*numberedBytes]...))
	expectTrickle(t, v, stream)
}

// tryLogin returns the code of the CONNACK.
func (w *testGateway) tryLogin(id, password string) byte {
	c, answer := w.dial(), make([]byte, 4)
	defer c.Close()
	if w.gw.cfg.Listeners[0].ProxyProtocol == ProxyRequire {
		_, _ = io.WriteString(c, "PROXY TCP4 192.0.2.9 192.0.2.1 40000 1883\r\n")
	}
	_, _ = c.Write(connectPacket("MQTT", 4, 0xC2, nil, field(id), field("user"), field(password)))
	if _, err := io.ReadFull(c, answer); err != nil {
		w.t.Fatal(err)
	}
	return answer[3]
}

func refuseAll(v *brokerConn) { v.answer([]byte{0x20, 2, 0, 5}) }

func TestLoopLeavesSharedRatesToOthers(t *testing.T) {
	t.Parallel()
	for _, scope := range []string{"gateway", "source", "cluster", "node"} {
		t.Run(scope, func(t *testing.T) {
			t.Parallel()
			cfg, rates := testConfig(), map[string]int{scope: 10}
			cfg.ConnectsPerSecond, cfg.Listeners[0].ConnectsPerSource = rates["gateway"], rates["source"]
			cfg.Listeners[0].ProxyProtocol, cfg.Listeners[0].Trusted = ProxyRequire, []string{"127.0.0.0/8"}
			w, b := oneCluster(t, cfg)
			w.EditSpec(func(s *fsm.ClusterSpec) {
				s.ConnectsPerSecond, s.NodeConnectsPerSecond = uint32(rates["cluster"]), uint32(rates["node"])
			})
			b.setScript(refuseAll)
			eventually(t, "a refusal of the loop", func() bool {
				for range 3 {
					w.tryLogin("meter", "wrong")
				}
				return w.results("device_rate") > 0
			})
			b.setScript(func(v *brokerConn) { v.accept(); v.drain() })
			eventually(t, "the owner", func() bool { // the loop always asks first
				return w.tryLogin("meter", "wrong") == 3 && w.tryLogin("meter", "right") == 0
			})
		})
	}
}

func TestConnectLimitCountsLoginsApart(t *testing.T) {
	t.Parallel()
	w, b := oneCluster(t, testConfig())
	w.setLimits(fsm.DeviceLimits{ConnectsPerMinute: 1})
	expectCodes := func(password string, codes ...byte) {
		t.Helper()
		for i, want := range codes {
			if got := w.tryLogin("meter", password); got != want {
				t.Fatalf("try %d with %q: code %d, want %d", i, password, got, want)
			}
		}
	}
	b.setScript(refuseAll)
	expectCodes("wrong", 5, 5, 3)
	b.setScript(func(v *brokerConn) { v.answer([]byte{0x20, 2, 0, 3}) })
	expectCodes("right", 3, 3, 3) // an outage
	b.setScript(func(v *brokerConn) { v.accept(); v.drain() })
	expectCodes("right", 0, 0, 3)
	w.setLimits(fsm.DeviceLimits{ConnectsPerMinute: 1, Mode: fsm.LimitReport})
	expectCodes("right", 0, 0, 0)
	w.setLimits(fsm.DeviceLimits{ConnectsPerMinute: 120, BurstSeconds: 1})
	eventually(t, "a CONNECT that waits", func() bool {
		expectCodes("right", 0)
		return w.metric("turnout_device_excess_total", "action", "slowed") > 0
	})
}

func TestTimedBlockEndsWithoutALeader(t *testing.T) {
	t.Parallel()
	w, _ := oneCluster(t, testConfig())
	for left, want := range map[time.Duration]byte{time.Hour: 5, -time.Minute: 0} {
		w.ChangeDevice(fsm.DeviceChange{Key: "d", Blocked: new(false)}) // a longer block would stay
		w.ChangeDevice(fsm.DeviceChange{Key: "d", Blocked: new(true), BlockedUntil: fsm.UnixTime(time.Now().Add(left).Unix())})
		if got := w.tryLogin("d", "x"); got != want {
			t.Errorf("with %s left: code %d", left, got)
		}
	}
}

func TestConnectLimitCountsLongIdentifiersApart(t *testing.T) {
	t.Parallel()
	w, _ := oneCluster(t, testConfig())
	w.setLimits(fsm.DeviceLimits{ConnectsPerMinute: 1, BurstSeconds: 1})
	prefix := strings.Repeat("p", 300)
	for _, end := range []string{"a", "b", "c"} {
		if code := w.tryLogin(prefix+end, "right"); code != 0 {
			t.Errorf("the first CONNECT of device %s gets code %d", end, code)
		}
	}
	eventually(t, "the limit", func() bool { return w.tryLogin(prefix+"a", "right") == 3 })
}

func TestTrafficLimitCountsLongIdentifiersApart(t *testing.T) {
	t.Parallel()
	x, prefix := newLineage(t).start(), strings.Repeat("p", 300)
	x.setLimits(fsm.DeviceLimits{MessagesPerSecond: 1, BurstSeconds: 1000})
	stream := makeNumbered(1000) // a device with the debt of another would need a second for each
	for i, end := range []string{"a", "b"} {
		d, v := x.join(t, "tcp", entry{}, packet3(prefix+end), accept3)
		x.awaitLimited(i + 1)
		_, _ = d.Write(stream)
		expectStream(t, v, stream)
		_, _ = d.Write(stream)
	}
	eventually(t, "two offenders", func() bool {
		list := x.gw.Guards().Offenders.List(time.Now())
		return len(list) == 2 && list[0].ClientID == prefix[:maxShownID]
	})
}
