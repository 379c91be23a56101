package standby

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/proxy"
)

const (
	// switchesFile, in the data directory, keeps the decisions over a restart or an upgrade. Otherwise the gateway would
	// refuse its devices for another standby_after.
	switchesFile = "standby"
	// localPause separates two checks while there is no leader, or a local decision.
	localPause = time.Second
	// rejoinGrace keeps a decision after a leader is back. The gateway first records which sessions are at the standby,
	// so that they are carried back.
	rejoinGrace = 5 * time.Second
)

// Local switches standbys on one gateway while that has no leader. Call Open, and then Run.
type Local struct {
	Tables    *fsm.Tables
	DataDir   string
	HasLeader func() bool
	Upgrading func() bool // the gateway has two processes, which must keep the same decisions
	Pulses    func(context.Context) map[fsm.ClusterID][]proxy.Pulse
	Probe     func(context.Context, *fsm.Cluster, fsm.Node) bool
	SetAlarm  func(text string)
	Logger    *slog.Logger

	switches   map[fsm.ClusterID]fsm.LocalSwitch
	unsaved    bool
	leaderless time.Time // when a check last found no leader
}

// Open continues with the decisions of the last process. Call it before devices connect.
func (l *Local) Open() {
	b, err := os.ReadFile(filepath.Join(l.DataDir, switchesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil {
		err = json.Unmarshal(b, &l.switches)
	}
	if err != nil {
		l.Logger.Error("saved standby decisions cannot be read; deciding again", "error", err)
		l.switches, l.unsaved = nil, true
	}
	l.Tables.SetLocalSwitches(l.switches)
}

// Run decides until ctx ends. It only waits while no cluster allows that.
func (l *Local) Run(ctx context.Context) {
	for ctx.Err() == nil {
		topo, hasLeader := l.Tables.Topology(), l.HasLeader()
		allowed := slices.ContainsFunc(topo.Clusters, func(c *fsm.Cluster) bool { return c.Spec.StandbyWithoutQuorum })
		switch {
		case len(l.switches) > 0, l.unsaved, allowed && !hasLeader:
			l.checkClusters(ctx, hasLeader)
			l.SetAlarm(describeLocalSwitches(l.Tables.Topology()))
			sleep.For(ctx, localPause)
		case allowed:
			sleep.For(ctx, standbyPause)
		default:
			_, _ = l.Tables.WaitTopology(ctx, topo) // it fails only when ctx ends
		}
	}
}

func (l *Local) checkClusters(ctx context.Context, hasLeader bool) {
	views := l.Pulses(ctx)
	if !hasLeader {
		l.leaderless = time.Now()
	}
	topo, next := l.Tables.Topology(), map[fsm.ClusterID]fsm.LocalSwitch{}
	for _, c := range topo.Clusters {
		if !c.Spec.StandbyWithoutQuorum {
			continue
		}
		on, logged := c.OnStandby, topo.Replicated().ClusterByID(c.ID).OnStandby
		contradicts := func(p proxy.Pulse) bool { return p.Answers == c.OnStandby }
		switch {
		case !hasLeader && shouldSwitchStandby(c, views[c.ID], len(topo.Gateways)):
			// A gateway that reaches neither cluster is cut off itself. If its network has just returned, the views are
			// outdated, so it tries the cluster once more.
			on = !on && l.reachesCluster(ctx, topo.Cluster(c.Spec.Standby)) && !l.reachesCluster(ctx, c)
		case hasLeader && time.Since(l.leaderless) > rejoinGrace && slices.ContainsFunc(views[c.ID], contradicts):
			on = logged // while all gateways agree, the leader is about to make the same decision
		}
		if on != logged {
			next[c.ID] = fsm.LocalSwitch{Standby: c.Spec.Standby, On: on}
		}
	}
	if ctx.Err() == nil && !l.Upgrading() {
		l.applySwitches(next)
	}
}

// reachesCluster probes all nodes at once, because each lost one takes a timeout.
func (l *Local) reachesCluster(ctx context.Context, c *fsm.Cluster) bool {
	if c == nil {
		return false
	}
	probing, stop := context.WithCancel(ctx)
	defer stop()
	var probes sync.WaitGroup
	var answered atomic.Bool
	for _, n := range c.Nodes {
		probes.Go(func() {
			if n.Address != "" && l.Probe(probing, c, n) {
				answered.Store(true)
				stop()
			}
		})
	}
	probes.Wait()
	return answered.Load()
}

// applySwitches puts decisions in force, and then saves them: devices must not wait for the disk.
func (l *Local) applySwitches(next map[fsm.ClusterID]fsm.LocalSwitch) {
	changed := !maps.Equal(l.switches, next)
	if changed {
		l.switches = next
		l.Tables.SetLocalSwitches(next)
	}
	if changed || l.unsaved {
		err := l.saveSwitches()
		if l.unsaved = err != nil; l.unsaved && changed {
			l.Logger.Error("standby decisions not saved; trying again", "error", err)
		}
	}
}

func (l *Local) saveSwitches() error {
	path := filepath.Join(l.DataDir, switchesFile)
	if len(l.switches) == 0 {
		return durable.Remove(path)
	}
	b, err := json.Marshal(l.switches)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, b)
}

func describeLocalSwitches(topo *fsm.Topology) string {
	var texts []string
	for _, c := range topo.Clusters {
		switch {
		case !topo.IsSwitchedLocally(c.ID):
		case c.OnStandby:
			texts = append(texts, fmt.Sprintf("no node of the cluster %s answered, so this gateway sends its devices to %s "+
				"without a quorum", c.Name, c.Spec.Standby))
		default:
			texts = append(texts, fmt.Sprintf("the cluster %s answers again, so this gateway sends its devices back from %s "+
				"without a quorum", c.Name, c.Spec.Standby))
		}
	}
	return strings.Join(texts, "; ")
}
