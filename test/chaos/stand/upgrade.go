//go:build linux

package stand

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// startUpgrade asks the gateway itself, which also works in a partition. await returns the outcome.
func (g *Gateway) startUpgrade(ctx context.Context) (await func() (client.Upgrade, error), _ error) {
	status, err := g.Client.Status(ctx)
	if err != nil {
		return nil, err
	}
	res, err := g.Client.UpgradeGateway(ctx, status.ID)
	return func() (client.Upgrade, error) {
		return g.Client.AwaitUpgrade(ctx, status.ID, res.Upgrade.ID, 2*apiTimeout)
	}, err
}

// Upgrade makes a gateway hand its sessions to a new process in the same container.
func (s *Stand) Upgrade(ctx context.Context, g *Gateway) error {
	await, err := g.startUpgrade(ctx)
	if err != nil {
		return err
	}
	return expectHarmless(g, await, client.UpgradeDone)
}

func expectHarmless(g *Gateway, await func() (client.Upgrade, error), state string) error {
	u, err := await()
	if err == nil && (u.State != state || u.Lost > 0 || (u.Error != "") != (state == client.UpgradeFailed)) {
		err = fmt.Errorf("the upgrade of %s should be %s without a loss: %+v", g.Name, state, u)
	}
	return err
}

// AwaitMove waits until a move or a revert is under way.
func (s *Stand) AwaitMove(ctx context.Context) error {
	return s.retry(ctx, "a move", func(api *client.Client) error {
		moves, err := api.Moves(ctx)
		if err == nil && !slices.ContainsFunc(moves.Items, func(m client.Move) bool { return m.Ended == nil }) {
			err = errors.New("none is under way")
		}
		return err
	})
}

// KillSuccessorEarly starts an upgrade and kills the new process at a phase, or soon after, but before it serves. To be
// sure of that, it freezes the process first. If it is too late, it lets that upgrade finish and starts another.
func (s *Stand) KillSuccessorEarly(ctx context.Context, g *Gateway, phase string) error {
	for range 20 {
		u, err := g.upgradeUntil(ctx, phase)
		if err != nil {
			return err
		}
		frozen := u.signal(syscall.SIGSTOP)
		late := u.awaitPhase(ctx, "serve", 500*time.Millisecond) == nil
		u.stopWatching()
		if !late {
			return errors.Join(frozen, u.signal(syscall.SIGKILL), expectHarmless(g, u.await, client.UpgradeFailed))
		}
		s.options.Log("the successor of %s was past the phase %s already", g.Name, phase)
		if err := errors.Join(frozen, u.signal(syscall.SIGCONT), expectHarmless(g, u.await, client.UpgradeDone)); err != nil {
			return err
		}
	}
	return fmt.Errorf("the successor of %s was never caught in the phase %s", g.Name, phase)
}

// KillSuccessorLate starts an upgrade and kills the new process at a phase in which it serves. If it has taken over by
// then, the container must exit, and is started again.
func (s *Stand) KillSuccessorLate(ctx context.Context, g *Gateway, phase string) error {
	u, err := g.upgradeUntil(ctx, phase)
	if err != nil {
		return err
	}
	defer u.stopWatching()
	if err := u.signal(syscall.SIGKILL); err != nil {
		return err
	}
	if outcome, _ := u.await(); outcome.State == client.UpgradeFailed {
		s.options.Log("%s goes on, and lost %d sessions: %s", g.Name, outcome.Lost, outcome.Error)
		return nil
	}
	s.options.Log("the successor of %s had taken over", g.Name)
	return errors.Join(g.container.do(ctx, "wait"), s.Start(ctx, g))
}

// watchedUpgrade is an upgrade whose phases are read from the gateway's log.
type watchedUpgrade struct {
	init         string        // process ID of the container's first process
	successor    int           // process ID on this machine; 0 until it is logged
	phases       chan []string // matches of phaseLine
	await        func() (client.Upgrade, error)
	stopWatching func()
}

var phaseLine = regexp.MustCompile(`msg="upgrade phase".* phase=(\w+).* pid=(\d+)`)

// upgradeUntil starts an upgrade and returns when a phase has begun. The caller calls stopWatching.
func (g *Gateway) upgradeUntil(ctx context.Context, phase string) (*watchedUpgrade, error) {
	u := &watchedUpgrade{phases: make(chan []string, 64)}
	var err error
	if u.init, err = g.container.pid(ctx); err != nil {
		return nil, err
	}
	logs := exec.CommandContext(ctx, "docker", "logs", "--follow", "--tail", "1", g.container.docker())
	pipe, err := logs.StderrPipe()
	if err := errors.Join(err, logs.Start()); err != nil {
		return nil, err
	}
	u.stopWatching = func() { _, _ = logs.Process.Kill(), logs.Wait() }
	lines := bufio.NewScanner(pipe)
	lines.Scan() // the one old line shows that docker follows the log
	go func() {
		for lines.Scan() {
			if match := phaseLine.FindStringSubmatch(lines.Text()); match != nil {
				u.phases <- match
			}
		}
	}()
	if u.await, err = g.startUpgrade(ctx); err == nil {
		err = u.awaitPhase(ctx, phase, time.Minute)
	}
	if err != nil {
		u.stopWatching()
		return nil, fmt.Errorf("upgrade %s: %w", g.Name, err)
	}
	return u, nil
}

func (u *watchedUpgrade) awaitPhase(ctx context.Context, phase string, limit time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the phase %s: %w", phase, ctx.Err())
		case match := <-u.phases:
			if u.successor == 0 {
				u.successor, err = findProcess(u.init, match[2])
			}
			if err != nil || match[1] == phase {
				return err
			}
		}
	}
}

func (u *watchedUpgrade) signal(s syscall.Signal) error { return syscall.Kill(u.successor, s) }

// findProcess translates a process ID in the namespace of the process init into that on this machine.
func findProcess(init, inside string) (int, error) {
	namespace, err := os.Readlink("/proc/" + init + "/ns/pid")
	if err != nil {
		return 0, err
	}
	hasID := regexp.MustCompile(`(?m)^NSpid:.*\t` + inside + `$`)
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		if other, _ := os.Readlink(dir + "/ns/pid"); other != namespace {
			continue
		}
		if status, _ := os.ReadFile(dir + "/status"); hasID.Match(status) {
			return strconv.Atoi(filepath.Base(dir))
		}
	}
	return 0, fmt.Errorf("the container has no process %s", inside)
}
