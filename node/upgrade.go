package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/upgrade"
	"github.com/turnout-mqtt/turnout/proxy/handover"
)

// upgrader is what a Node needs to replace its process. See upgrade/DESIGN.md.
type upgrader struct {
	upgrade.Attempts
	apiGate, applicationGate upgrade.Gate

	stranded  atomic.Bool        // a rollback keeps failing
	planning  sync.Mutex         // one dry run at a time, because each starts a process
	replaced  chan struct{}      // closed after the commit
	successor *upgrade.Successor // set before that
}

// prepareUpgrades routes the listening sockets through the process, which keeps them for a successor.
func (n *Node) prepareUpgrades(o *Options) {
	u := &n.upgrader
	u.Process, u.Release, u.Logger = o.Process, o.Release, o.Logger.With("part", "upgrade")
	u.replaced = make(chan struct{})
	if o.Process == nil {
		u.Process = upgrade.NewProcess(nil, nil)
	} else {
		o.Listen = o.Process.Sockets.Listen
	}
}

// StartUpgrade starts the program at the gateway's path, and hands the gateway over to it in the background.
// [Node.LastUpgrade] has the outcome, in both processes. The error says why nothing was started.
func (n *Node) StartUpgrade() (record client.Upgrade, err error) {
	u := &n.upgrader
	if err = n.checkUpgradable(); err == nil {
		record, err = u.Start((&outgoing{n: n}).runUpgrade, func(next *upgrade.Successor) {
			u.successor = next
			n.replaced.Store(true)
			close(u.replaced)
		})
	}
	if err != nil {
		u.ReportRefusal(err)
	}
	return record, err
}

// LastUpgrade returns the latest attempt, or the zero value.
func (n *Node) LastUpgrade() client.Upgrade { return n.upgrader.Last() }

// PlanUpgrade says what StartUpgrade would do. It starts the program, lets it make its checks, and ends it again.
func (n *Node) PlanUpgrade(ctx context.Context) client.UpgradePlan {
	u := &n.upgrader
	u.planning.Lock()
	defer u.planning.Unlock()
	plan := client.UpgradePlan{
		Program: u.Process.Program(), FromRelease: u.Release, Applications: len(n.listeners.Statuses()),
	}
	var terms []byte
	obstacle := cmp.Or(n.checkUpgradable(), ctx.Err())
	if obstacle == nil {
		var next *upgrade.Successor
		if next, obstacle = n.startSuccessor(ctx); obstacle == nil {
			next.Kill()
			plan.ToRelease, terms = next.Release, next.Terms
		} else if errors.Is(obstacle, context.DeadlineExceeded) {
			obstacle = errors.New("the new process did not answer in time")
		}
	}
	if n.serving.Load() {
		survey, err := n.gateway.SurveySessions(terms)
		plan.Kept, plan.NotKept, obstacle = survey.Movable, groupStaying(survey), cmp.Or(obstacle, err)
	}
	if obstacle != nil {
		plan.Obstacle = obstacle.Error()
	}
	return plan
}

func (n *Node) checkUpgradable() error {
	switch err := cmp.Or(n.upgrader.Process.CheckSupport(n.config.Upgrade), n.upgrader.Check()); {
	case err != nil:
		return err
	case n.draining.Load():
		return upgrade.ErrStopping
	case !n.serving.Load():
		return errors.New("the gateway is still starting")
	case n.peer.Status().Disk.Slow:
		return errors.New("writes to data_dir are very slow, so the gateway cannot release it safely")
	}
	return nil
}

func (n *Node) startSuccessor(ctx context.Context) (*upgrade.Successor, error) {
	c := &n.config
	return n.upgrader.Process.StartSuccessor(ctx, c.Upgrade, upgrade.Gateway{
		DataDir: c.DataDir, Level: uint32(n.tables.Topology().Features.Allowed()), Sessions: n.gateway.Sessions(),
		APIAddress: c.API.Address, PeerAddress: c.Peer.Address, GossipAddress: c.Peer.GossipAddress,
	})
}

// contactWait is how long either process waits for other gateways. A successor that waits must not seem to hang.
func (n *Node) contactWait() time.Duration {
	return cmp.Or(n.config.Upgrade.Timeout, upgrade.DefaultTimeout) / 3
}

func groupStaying(survey handover.Survey) (groups []client.SessionGroup) {
	for _, reason := range slices.Sorted(maps.Keys(survey.Staying)) {
		groups = append(groups, client.SessionGroup{Reason: reason.Text(), Sessions: survey.Staying[reason]})
	}
	return groups
}

// Replaced is closed when a successor has taken over: the owner of the Node should call Retire.
func (n *Node) Replaced() <-chan struct{} { return n.upgrader.replaced }

// Successor returns the process that has taken over, or nil.
func (n *Node) Successor() *upgrade.Successor {
	if !n.replaced.Load() {
		return nil
	}
	return n.upgrader.successor
}

// Retire is Close after an upgrade: it ends the sessions that could not move, while the gateway goes on in the
// successor. If that dies meanwhile, Retire hurries, because a supervisor notices it only once this process has exited.
func (n *Node) Retire(ctx context.Context) error {
	next := n.upgrader.successor
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for drained := n.drained; ctx.Err() == nil && next.Ping() == nil; {
			select {
			case <-drained: // the request reached this process at the last moment
				_, drained = next.Stop(), nil
			case <-time.After(pingInterval):
			case <-ctx.Done():
			}
		}
	})
	if next.APIMoved {
		sleep.For(ctx, movedAPIShare)
	}
	sleep.For(ctx, lastRequestsShare)
	return n.closeParts(ctx)
}

// lastRequestsShare lets requests arrive on connections that the admin API has accepted. Its Close would drop them.
const lastRequestsShare = 200 * time.Millisecond

// movedAPIShare lets clients that wait at the old api.address fetch the outcome of the upgrade.
const movedAPIShare = 2 * time.Second
