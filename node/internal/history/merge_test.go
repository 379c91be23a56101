package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const epoch = 1_800_000_000 * second

var (
	westDown = []peer.Alarm{{Name: "cluster_down", Text: "the cluster west has no usable node"}}
	diskFull = []peer.Alarm{{Name: "disk_full", Text: "1 % free"}}
)

// scene has the gateways a, b and c on a simulated clock, and the cluster west with one node.
type scene struct {
	t         *testing.T
	now       int64
	leader    fsm.GatewayID
	term      uint64
	node      fsm.NodeState
	alarms    map[fsm.GatewayID][]peer.Alarm
	stopped   map[fsm.GatewayID]bool
	upgrading fsm.GatewayID
	journals  [3]journal
	observers [3]observer
}

var ids = []fsm.GatewayID{"a", "b", "c"}

func newScene(t *testing.T) *scene {
	return &scene{
		t: t, now: epoch, leader: "a", node: fsm.NodeUp, alarms: map[fsm.GatewayID][]peer.Alarm{}, stopped: map[fsm.GatewayID]bool{},
	}
}

func (s *scene) makeView(self fsm.GatewayID) View {
	v := View{
		Status:    peer.Status{ID: self, Leader: s.leader, Term: s.term, Complete: true, Alarms: s.alarms[self]},
		Topology:  &fsm.Topology{Clusters: []*fsm.Cluster{{Name: "west", Nodes: []fsm.Node{{ID: 1, Name: "w1", State: s.node}}}}},
		Upgrading: func(id fsm.GatewayID) bool { return id == s.upgrading },
	}
	if self == s.leader {
		if v.Status.State = peer.StateLeader; s.node == fsm.NodeDown {
			v.Failures = map[fsm.NodeID]string{1: "refused"}
		}
	}
	for _, id := range ids {
		v.Topology.Gateways = append(v.Topology.Gateways, fsm.Gateway{ID: id})
		v.Status.Members = append(v.Status.Members, peer.Member{ID: id, Alive: !s.stopped[id]})
		v.Status.Servers = append(v.Status.Servers, peer.Server{ID: id, Voter: true})
	}
	return v
}

func (s *scene) pass(seconds int) {
	for range seconds {
		for i, id := range ids {
			if s.stopped[id] {
				s.observers[i] = observer{}
			} else {
				s.observers[i].recordView(&s.journals[i], s.now, new(s.makeView(id)))
			}
		}
		s.now += second
	}
}

// expect compares the history from a second on. Times are seconds, and ~ marks an end that nobody watched.
func (s *scene) expect(from int64, want ...string) client.AlarmHistory {
	s.t.Helper()
	var sources []source
	for i, id := range ids {
		sources = append(sources, source{journal: &s.journals[i], live: !s.stopped[id]})
	}
	describe := func(p client.PastProblem) string {
		end := p.State
		if end == client.ProblemEnded {
			end = fmt.Sprint(map[bool]string{true: "~"}[p.EndUnwatched], p.End.Unix()-epoch/second)
		}
		return fmt.Sprintf("%s %d-%s", cmp.Or(p.Alarm, p.Node, p.Gateway), p.Start.Unix()-epoch/second, end)
	}
	h, got := mergeJournals(sources, period{epoch + from*second, s.now}, s.now), []string(nil)
	for _, item := range h.Items {
		text := describe(item.PastProblem)
		for _, c := range item.Consequences {
			text += " > " + describe(c)
		}
		got = append(got, text)
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("got %q, want %q", got, want)
	}
	return h
}

func TestOutageOutlivesItsLeader(t *testing.T) {
	s := newScene(t)
	s.node, s.alarms["a"] = fsm.NodeDown, westDown
	s.pass(100)
	s.leader, s.alarms["a"] = "", nil
	s.pass(2)
	s.expect(0, "no_leader 100-active", "w1 0-unknown > cluster_down 0-unknown")
	s.leader, s.term = "b", 2
	s.pass(8)
	s.alarms["b"] = westDown
	s.pass(190)
	s.expect(200, "w1 0-active > cluster_down 0-active")
	s.node, s.alarms["b"] = fsm.NodeUp, nil
	s.pass(100)
	p := s.expect(0, "no_leader 100-102", "w1 0-300 > cluster_down 0-300").Items[1]
	if p.Cause != "refused" || p.Times != 1 || len(p.SeenBy) != 3 {
		t.Errorf("%+v", p)
	}
	s.expect(301)
}

func TestSilenceIsNoEnd(t *testing.T) {
	s := newScene(t)
	s.alarms["a"] = slices.Concat(diskFull, westDown)
	s.pass(10)
	s.stopped["a"], s.leader, s.term = true, "b", 2
	s.pass(10)
	s.expect(0, "a 10-active", "cluster_down 0-unknown", "disk_full 0-unknown")
	s.pass(480) // the new leader would have found the outage, but nobody sees the disk
	s.expect(400, "a 10-active", "disk_full 0-unknown")
	s.stopped["a"], s.alarms["a"] = false, nil
	s.pass(10)
	s.expect(400, "a 10-500", "disk_full 0-unknown")
	s.pass(90)
	s.expect(0, "a 10-500", "cluster_down 0-~159", "disk_full 0-~590")
}

func TestShortenedAlarmEndsNothing(t *testing.T) {
	s := newScene(t)
	s.alarms["a"] = westDown
	s.pass(10)
	s.alarms["a"] = []peer.Alarm{{Name: "cluster_down", Text: "the cluster east has no usable node; and 1 more"}}
	s.pass(100)
	s.expect(0, "cluster_down 10-active", "cluster_down 0-unknown")
}

func TestLostQuorumAndUnwatchedTime(t *testing.T) {
	s := newScene(t)
	for _, id := range ids {
		s.pass(10)
		if s.stopped[id] = true; id == "b" {
			s.leader = ""
		}
	}
	s.pass(570)
	clear(s.stopped)
	s.leader = "a"
	s.pass(20)
	h := s.expect(0, "no_leader 20-~600", "b 20-~615", "a 10-~615")
	if want := []client.Period{{From: toTime(epoch + 29*second), To: toTime(epoch + 600*second)}}; !slices.Equal(h.Gaps, want) {
		t.Errorf("gaps %v, want %v", h.Gaps, want)
	}
	if cause := h.Items[0].Cause; !strings.Contains(cause, "no quorum: 1 of 3") {
		t.Error(cause)
	}
}

func TestUpgradeLeavesNoTrace(t *testing.T) {
	s := newScene(t)
	s.alarms["b"] = diskFull
	s.pass(10)
	s.stopped["b"], s.upgrading, s.alarms["b"] = true, "b", nil
	s.pass(5)
	s.stopped["b"] = false
	s.pass(20)
	s.alarms["b"] = diskFull
	s.pass(1)
	if p := s.expect(0, "disk_full 0-active").Items[0]; p.Times != 1 {
		t.Errorf("%+v", p)
	}
}

func TestFlappingFloodsNothing(t *testing.T) {
	for step, want := range map[int64]int{second: 1, 5 * minute: maxPerSubject} {
		var j journal
		writes, times, saved := 0, 0, int64(0)
		for i := range int64(1200) {
			found := findings{}
			if i%2 == 0 {
				found[subject{Alarm: "webhook"}] = finding{Text: fmt.Sprint(i)}
			}
			if j.recordSample(epoch+i*step, found, func(*entry) bool { return true }); j.isNewerThan(saved) {
				writes, saved = writes+1, j.Updated
			}
		}
		for _, e := range j.Entries {
			times += e.Times
		}
		if len(j.Entries) != want || times != 600 || j.Entries[0].Start != epoch || int64(writes) > 4+1200*step/minute {
			t.Errorf("every %d ms: %d entries, %d times, %d writes", step, len(j.Entries), times, writes)
		}
	}
}

func TestFullJournalFitsIntoReply(t *testing.T) {
	var j journal
	found, long := findings{}, "\xff"+strings.Repeat("é", 400)
	for i := range maxEntries + 1 {
		s := subject{Kind: "alarm", Alarm: "shared_topic_member", Cluster: long, Node: fmt.Sprint(i, long), Gateway: strings.Repeat("g", 128)}
		found.addFinding(s, finding{Text: long})
	}
	j.recordSample(epoch, found, nil)
	data, _ := rpc.CBOR.Marshal(j)
	if err := rpc.CBOR.Unmarshal(data, new(journal)); err != nil || len(data) > peer.MaxCallReply || len(j.Entries) != maxEntries {
		t.Errorf("%d entries in %d bytes: %v", len(j.Entries), len(data), err)
	}
	if mergeJournals([]source{{journal: &j}}, period{0, epoch}, epoch).DroppedUntil.IsZero() {
		t.Error("the answer does not say that an entry was dropped")
	}
	if j.recordSample(epoch+retention+1, nil, func(*entry) bool { return true }); len(j.Entries) > 0 {
		t.Errorf("%d entries outlive the retention", len(j.Entries))
	}
}
