package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

// maxPause is the target for the time in which an event loop serves nothing new.
const maxPause = 50 * time.Millisecond

// journey takes the steps of a run.
type journey struct {
	*stand
	out    io.Writer
	notes  []string // about the current step
	faults []error  // they fail the run at its end
}

// A step returns how many devices it has to disconnect.
type step struct {
	name  string
	run   func(context.Context) (disconnects int, err error)
	wills bool // are expected
}

func (j *journey) expect(ok bool, format string, args ...any) {
	j.faults = append(j.faults, require(ok, format, args...))
}

func (j *journey) addNote(format string, args ...any) {
	j.notes = append(j.notes, fmt.Sprintf(format, args...))
}

func (j *journey) takeSteps() error {
	if j.profile {
		defer time.Sleep(time.Second) // for the gateways to write the last profiles
		defer j.beginProfiles(0)
	}
	for i, s := range []step{
		{"connect", j.connectAll, false}, {"move", j.moveDevices, false}, {"upgrade", j.upgradeGateway, false},
		{"restart", j.restartGateway, false}, {"loss", j.loseLeader, true},
	} {
		j.beginProfiles(i + 1)
		if err := j.takeStep(s); err != nil {
			return errors.Join(append(j.faults, fmt.Errorf("%s: %w", s.name, err))...)
		}
	}
	_, dropped := j.receiver.countEvents()
	j.expect(dropped == 0, "the webhook dropped %d events", dropped)
	return errors.Join(j.faults...)
}

func (j *journey) beginProfiles(number int) {
	j.crowd.withLock(func() {
		for link := range j.crowd.agents {
			if j.profile {
				link.Send(agent.Profile, 0, uint32(number))
			}
		}
	})
}

func (j *journey) takeStep(s step) error {
	ctx, cancel := context.WithTimeout(j.life, j.timeout)
	defer cancel()
	before, _ := j.receiver.countEvents()
	began := time.Now()
	disconnects, err := s.run(ctx)
	if err == nil {
		err = await(ctx, func() error { return j.checkSettled(ctx) })
	}
	var t tally
	j.crowd.withLock(func() { t, j.crowd.tally = j.crowd.tally, newTally() })
	j.printStep(s.name, time.Since(began), &t, before)
	j.expect(t.closed == disconnects, "%s: %d disconnects, want %d", s.name, t.closed, disconnects)
	j.expect(t.wills == 0 || s.wills, "%s: %d wills", s.name, t.wills)
	own := findLongestOwn(t.spans[agent.Pause], t.spans[agent.Stall])
	j.expect(!j.targets || own <= maxPause, "%s: an event loop paused for %s", s.name, own)
	return err
}

// checkSettled wants all devices connected, and the receiver and the gateways to know that.
func (j *journey) checkSettled(ctx context.Context) (err error) {
	c, connected, running := j.crowd, 0, 0
	c.withLock(func() {
		if n := len(c.waiting) + c.connecting; n > 0 {
			err = fmt.Errorf("%d devices are not connected", n)
		} else if n := j.receiver.countWrong(c.devices); n > 0 {
			err = fmt.Errorf("the webhook's receiver is wrong about %d devices", n)
		}
		for i, b := range c.backends {
			if connected += b.devices; !b.disabled {
				running = i
			}
		}
	})
	if err != nil {
		return err
	}
	counts, err := j.apis[running].SessionCounts(ctx)
	return errors.Join(err, require(counts.Sessions == connected, "gateways count %d of %d sessions", counts.Sessions, connected))
}

func (j *journey) connectAll(ctx context.Context) (int, error) {
	c := j.crowd
	c.withLock(func() {
		for i := range c.devices {
			c.waiting = append(c.waiting, waitingDevice{number: uint32(i)})
		}
	})
	// An overloaded gateway drops bindings, so the records may never be complete.
	records, changed := 0, time.Now()
	err := await(ctx, func() error {
		status, err := j.apis[0].Status(ctx)
		if status.Devices != records {
			records, changed = status.Devices, time.Now()
		}
		final := records == len(c.devices) || records > 0 && time.Since(changed) > 10*time.Second
		return errors.Join(err, require(final, "only %d devices have a record", records))
	})
	j.addNote("%d of %d devices have a record", records, len(c.devices))
	return 0, err
}

func (j *journey) moveDevices(ctx context.Context) (int, error) {
	api, c := j.apis[0], j.crowd
	percent := min(100, math.Ceil(100*float64(j.moved)/float64(len(c.devices))))
	spec := client.MoveSpec{From: "west", To: "east", Rate: uint32(j.moveRate), Percent: percent}
	plan, err := api.PlanMove(ctx, spec)
	if err != nil {
		return 0, err
	}
	started, err := api.StartMove(ctx, spec, client.WriteOptions{})
	if err != nil {
		return 0, err
	}
	began, half, remaining := time.Now(), time.Time{}, uint32(0)
	err = await(ctx, func() error {
		m, err := api.Move(ctx, started.Move.ID)
		if half.IsZero() && 2*m.Progress.Moved >= plan.Devices {
			half, remaining = time.Now(), m.Progress.Remaining
		}
		return errors.Join(err, require(m.State == "done", "the move is %s %s: %+v", m.State, m.Reason, m.Progress))
	})
	if err != nil {
		return plan.Devices, err
	}
	took, rest, rate := time.Since(began).Seconds(), time.Since(half).Seconds(), 0.0
	err = await(ctx, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		arrived := 0
		for _, d := range c.devices {
			if slices.Contains(j.east, int(d.broker)) {
				arrived++
			}
		}
		if steady := c.tally.arrivals[len(c.tally.arrivals)/10:]; len(steady) > 1 {
			rate = float64(len(steady)) / (steady[len(steady)-1] - steady[0]).Seconds()
		}
		return require(arrived == plan.Devices, "%d of %d devices are at the new brokers", arrived, plan.Devices)
	})
	j.addNote("%d devices at --rate %d: %.0f a second after the first tenth, %.0f over all",
		plan.Devices, j.moveRate, rate, float64(plan.Devices)/took)
	j.addNote("estimated %d s, took %.0f s; halfway estimated %d s, took %.0f s", plan.Seconds, took, remaining, rest)
	j.expect(!j.targets || rate >= 0.99*float64(j.moveRate), "the move reached only %.0f devices a second", rate)
	j.expect(!j.targets || math.Abs(float64(plan.Seconds)-took) <= took/5, "the estimate is off by more than a fifth")
	return plan.Devices, err
}

func (j *journey) upgradeGateway(ctx context.Context) (int, error) {
	api := j.apis[0]
	status, err := api.Status(ctx)
	if err != nil {
		return 0, err
	}
	started, err := api.UpgradeGateway(ctx, status.ID)
	if err != nil {
		return 0, err
	}
	u, err := api.AwaitUpgrade(ctx, status.ID, started.Upgrade.ID, j.timeout)
	if err != nil || u.State != client.UpgradeDone {
		return 0, errors.Join(err, fmt.Errorf("outcome %+v", u))
	}
	j.addNote("gw-0 handed over %d sessions in %.1f s", u.Kept, u.Ended.Sub(u.Started).Seconds())
	return 0, await(ctx, func() error { return require(len(j.crowd.listProcesses(0)) == 1, "the old process still runs") })
}

// markLeavers lets one in a hundred devices of a gateway stay away, so that the receiver needs offline events. It
// returns the number of all devices there.
func (j *journey) markLeavers(gateway int) (devices int) {
	j.crowd.withLock(func() {
		for i := range j.crowd.devices {
			if d := &j.crowd.devices[i]; d.state == online && int(d.gateway) == gateway {
				d.staysAway = devices%100 == 0
				devices++
			}
		}
	})
	return devices
}

// restartGateway takes the upgraded gateway, so its DISCONNECTs also show that the inherited sessions work.
func (j *journey) restartGateway(ctx context.Context) (int, error) {
	devices, began := j.markLeavers(0), time.Now()
	if err := j.stopGateway(ctx, 0, syscall.SIGTERM); err != nil {
		return devices, err
	}
	stopped, peak := time.Now(), 0
	err := j.startGateways(ctx, 0, 1)
	j.crowd.withLock(func() {
		for _, n := range j.crowd.tally.closedBySecond {
			peak = max(peak, n)
		}
	})
	j.addNote("gw-0 stopped in %.0f s, closed at most %d sessions in a second, and was ready %.0f s later",
		stopped.Sub(began).Seconds(), peak, time.Since(stopped).Seconds())
	return devices, err
}

// loseLeader kills the leader, unless that is the restarted gateway, which may be empty.
func (j *journey) loseLeader(ctx context.Context) (int, error) {
	victim, role := 1, "a follower"
	for i := 1; i < j.gateways; i++ {
		if status, err := j.apis[i].Status(ctx); err == nil && status.Leader == status.ID {
			victim, role = i, "the leader"
		}
	}
	devices := j.markLeavers(victim)
	j.addNote("SIGKILL for gw-%d, %s", victim, role)
	return devices, j.stopGateway(ctx, victim, syscall.SIGKILL)
}
