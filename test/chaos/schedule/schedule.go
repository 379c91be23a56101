// Package schedule says which faults a chaos run has, when, and for how long. All of it follows from a seed: the same seed and options give the same
// list, on whatever machine. What a machine cannot do stays in the list, so that the rest does not change; whoever plays it says what was left out.
//
// Faults of gateways, of broker nodes and of clients are played beside each other, those of one lane one after the other. Targets are not in the list but
// random numbers to choose them by, because who leads is only known when the time has come.
package schedule

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Kind is a kind of fault.
type Kind string

// Faults of gateways.
const (
	KillOne        Kind = "kill-one"        // SIGKILL of one, and start
	KillLeader     Kind = "kill-leader"     // SIGKILL of the leader, and start
	KillAll        Kind = "kill-all"        // SIGKILL of all, and start
	PauseOne       Kind = "pause-one"       // one is frozen
	PauseLeader    Kind = "pause-leader"    // the leader is frozen
	Disconnect     Kind = "disconnect"      // one is taken off the network
	SplitHalves    Kind = "split-halves"    // the gateways fall into two parts that do not hear each other
	LeaderDeaf     Kind = "leader-deaf"     // the leader does not hear the others
	LeaderMute     Kind = "leader-mute"     // the others do not hear the leader
	Lossy          Kind = "lossy"           // every gateway loses a part of what the others send
	SlowLink       Kind = "slow-link"       // one sends at a crawl
	Latency        Kind = "latency"         // what gateways say to each other arrives later
	FullDisk       Kind = "full-disk"       // the data volume of one is full
	SlowSync       Kind = "slow-sync"       // every fsync of one takes a while
	HungSync       Kind = "hung-sync"       // no fsync of one returns
	Wipe           Kind = "wipe"            // one is killed and loses its data
	ReplaceOne     Kind = "replace-one"     // one is drained and removed, and an empty one comes in its place
	RollingRestart Kind = "rolling-restart" // all are stopped and started in turn
	ScaleToSeven   Kind = "scale-to-seven"  // two more come, and go again
	LongSplit      Kind = "long-split"      // two parts, for so long that each gives the other up
	NewAddress     Kind = "new-address"     // one is killed and returns at another address
	RestartAll     Kind = "restart-all"     // SIGTERM to all, and start
	Restore        Kind = "restore"         // a backup undoes a mistake while one gateway is cut off
	SiteLost       Kind = "site-lost"       // most voters are killed together with the cluster that has a standby

	UpgradeAll        Kind = "upgrade-all"         // all hand their sessions to a new process in turn, during moves
	UpgradeSplit      Kind = "upgrade-split"       // one is upgraded on each side of a partition
	KillSuccessor     Kind = "kill-successor"      // SIGKILL of the new process before it serves
	KillSuccessorLate Kind = "kill-successor-late" // the same while it takes listeners or sessions
)

// Faults of broker clusters.
const (
	NodeKilled      Kind = "node-killed"      // SIGKILL of a node, and start
	NodeStopped     Kind = "node-stopped"     // SIGTERM to a node, and start
	NodePaused      Kind = "node-paused"      // a node is frozen
	NodeAdded       Kind = "node-added"       // a cluster gets one more node
	NodeRemoved     Kind = "node-removed"     // a node leaves its cluster for good
	NodeDraining    Kind = "node-draining"    // the operator drains a node, and takes it back
	ManagerGone     Kind = "manager-gone"     // the management API of a cluster does not answer
	ClusterAdded    Kind = "cluster-added"    // one more cluster
	ClusterLost     Kind = "cluster-lost"     // all nodes of a cluster are killed until its standby serves the devices, and started
	ClusterDown     Kind = "cluster-down"     // all nodes of a cluster without a standby are killed, and started
	ClusterRefusing Kind = "cluster-refusing" // all nodes of a cluster end their sessions and refuse all credentials
)

// Faults of devices and backends.
const (
	ReceiverDown  Kind = "receiver-down"  // the receiver of the webhook does not answer
	DevicesSilent Kind = "devices-silent" // devices leave their connections open and connect again
	DevicesGone   Kind = "devices-gone"   // all devices close their connections and stay away
)

// Lane is what a fault is about.
type Lane string

// The lanes.
const (
	Gateways Lane = "gateways"
	Brokers  Lane = "brokers"
	Clients  Lane = "clients"
)

// Lanes returns every lane.
func Lanes() []Lane { return []Lane{Gateways, Brokers, Clients} }

// lanes are the kinds of each lane.
var lanes = map[Lane][]Kind{
	Gateways: {
		KillOne, KillLeader, KillAll, PauseOne, PauseLeader, Disconnect, SplitHalves, LeaderDeaf, LeaderMute, Lossy, SlowLink, Latency, FullDisk, SlowSync,
		HungSync, Wipe, RollingRestart, ScaleToSeven, ReplaceOne, LongSplit, NewAddress, RestartAll, Restore,
		UpgradeAll, UpgradeSplit, KillSuccessor, KillSuccessorLate, SiteLost,
	},
	Brokers: {
		NodeKilled, NodeStopped, NodePaused, NodeAdded, NodeRemoved, NodeDraining, ManagerGone, ClusterAdded, ClusterLost,
		ClusterDown, ClusterRefusing,
	},
	Clients: {ReceiverDown, DevicesSilent, DevicesGone},
}

// once are kinds that come once in a run.
var once = map[Kind]bool{ClusterAdded: true}

// early are kinds that take long, with the time before which another kind has their turn, so that short runs stay short.
var early = map[Kind]time.Duration{
	ClusterLost: 40 * time.Second, ClusterDown: 40 * time.Second, ClusterRefusing: 40 * time.Second,
	DevicesGone: 40 * time.Second, SiteLost: 40 * time.Second,
}

// fixedHolds are for kinds that must outlast a timer of the gateways. An alarm is due after 30 s.
var fixedHolds = map[Kind]time.Duration{
	LongSplit: 20 * time.Second, ReceiverDown: 15 * time.Second, SiteLost: 10 * time.Second,
	ClusterDown: 34 * time.Second, ClusterRefusing: 34 * time.Second, DevicesGone: 34 * time.Second,
}

// Kinds returns every kind, those of gateways first.
func Kinds() []Kind { return slices.Concat(lanes[Gateways], lanes[Brokers], lanes[Clients]) }

// Fault is one entry of the schedule.
type Fault struct {
	Number int
	Lane   Lane
	Kind   Kind
	At     time.Duration // since the beginning; later if the one before of its lane has not healed by then
	Hold   time.Duration // from fault to healing; kinds that end by themselves do not use it
	Pick   uint64        // chooses the targets
}

func (f Fault) String() string {
	return fmt.Sprintf("#%-3d %7.1fs  %-8s  %-19s held %4.1fs  pick %016x", f.Number, f.At.Seconds(), f.Lane, f.Kind, f.Hold.Seconds(), f.Pick)
}

// Options describe a run.
type Options struct {
	Seed     uint64
	Duration time.Duration
	Only     []Kind // kinds to play; none: all
}

// Holds and gaps, each with the same chance for every value between. One fault in six is over at once. From lateOn on one in six is long, so that
// what happens only after a while happens in long runs.
const (
	leastMoment = 200 * time.Millisecond
	mostMoment  = time.Second
	leastHold   = 3 * time.Second
	mostHold    = 8 * time.Second
	leastLong   = 20 * time.Second
	mostLong    = time.Minute
	leastGap    = 3 * time.Second
	mostGap     = 7 * time.Second
	lateOn      = 5 * time.Minute
)

// hold returns how long a fault at that time is held.
func hold(r *rand.Rand, at time.Duration) time.Duration {
	switch dice := r.IntN(6); {
	case dice == 0:
		return between(r, leastMoment, mostMoment)
	case dice == 1 && at >= lateOn:
		return between(r, leastLong, mostLong)
	}
	return between(r, leastHold, mostHold)
}

// New returns the schedule. In each lane every kind comes once before one comes again.
func New(o Options) []Fault {
	var all []Fault
	for i, lane := range Lanes() {
		all = append(all, plan(lane, o, rand.New(rand.NewPCG(o.Seed, uint64(i))))...)
	}
	slices.SortStableFunc(all, func(a, b Fault) int { return int(a.At - b.At) })
	for i := range all {
		all[i].Number = i + 1
	}
	return all
}

func plan(lane Lane, o Options, r *rand.Rand) []Fault {
	kinds := slices.DeleteFunc(slices.Clone(lanes[lane]), func(k Kind) bool { return len(o.Only) > 0 && !slices.Contains(o.Only, k) })
	var out []Fault
	var deck []Kind
	at := between(r, leastGap, mostGap)
	for at < o.Duration && len(kinds) > 0 {
		if len(deck) == 0 {
			deck = slices.Clone(kinds)
			r.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		if i := slices.IndexFunc(deck, func(k Kind) bool { return at >= early[k] }); i > 0 {
			deck[0], deck[i] = deck[i], deck[0]
		}
		f := Fault{Lane: lane, Kind: deck[0], At: at, Hold: hold(r, at), Pick: r.Uint64()}
		f.Hold = max(f.Hold, fixedHolds[f.Kind])
		deck = deck[1:]
		if once[f.Kind] {
			kinds = slices.DeleteFunc(kinds, func(k Kind) bool { return k == f.Kind })
		}
		out = append(out, f)
		at += f.Hold + between(r, leastGap, mostGap)
	}
	return out
}

func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(r.Int64N(int64(most-least)+1))).Round(100 * time.Millisecond)
}

// Print shows the schedule with what repeats it.
func Print(o Options, faults []Fault) string {
	var b strings.Builder
	fmt.Fprintf(&b, "schedule of seed %d, %s, %d faults\n", o.Seed, o.Duration, len(faults))
	for _, f := range faults {
		fmt.Fprintf(&b, "  %s\n", f)
	}
	return b.String()
}

// Parse reads a comma-separated list of kinds.
func Parse(list string) ([]Kind, error) {
	var out []Kind
	for name := range strings.SplitSeq(list, ",") {
		if name = strings.TrimSpace(name); name == "" {
			continue
		}
		if !slices.Contains(Kinds(), Kind(name)) {
			return nil, fmt.Errorf("%q is no kind of fault; there are %v", name, Kinds())
		}
		out = append(out, Kind(name))
	}
	return out, nil
}
