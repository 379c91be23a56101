package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

const pollPause = 250 * time.Millisecond

const configFormat = `name: gw-%d
data_dir: %q
listeners: [{name: mqtt, address: "127.0.0.1:%d"}]
api: {address: "127.0.0.1:%d"}
peer: {address: "127.0.0.1:%d", gossip_address: "127.0.0.1:%d", join: ["127.0.0.1:%d", "127.0.0.1:%d"], expect: 3}
upstream: {allow: ["127.0.0.0/8"]}
webhook: {url: "http://%s/", secret_file: %q, offline_after: %s}
shutdown: {timeout: %s}
upgrade: {keep_pid: "false"}
io_uring: %t
`

// favourScript runs its arguments with a high priority, and needs a session of its own. With autogroups, a nice value
// counts only within a session, so any daemon could take half of the CPUs. Unlike nice, renice fails if it lacks the right.
// The session gets less than the highest priority, which would starve the other gateways until their leader steps down.
const favourScript = `renice -n -20 -p $$
[ ! -e /proc/$$/autogroup ] || echo -10 >/proc/$$/autogroup
exec "$@"`

// stand is the processes of a run. They end with life.
type stand struct {
	options
	dir      string
	life     context.Context
	running  sync.WaitGroup
	crowd    *crowd
	receiver *receiver
	apis     []*client.Client
	url      string // of the first gateway's API
	east     []int  // ports of the brokers that devices move to
}

// await repeats check until it returns no error.
func await(ctx context.Context, check func() error) error {
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		case <-time.After(pollPause):
		}
	}
}

// require returns an error unless ok.
func require(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

func (s *stand) pathOf(name ...any) string { return filepath.Join(s.dir, fmt.Sprint(name...)) }

func (s *stand) startAll() error {
	ctx, cancel := context.WithTimeout(s.life, s.timeout)
	defer cancel()
	total := s.gateways * s.sessions
	s.receiver = newReceiver(total)
	s.crowd = &crowd{options: s.options, devices: make([]device, total), agents: map[*agent.Link]agent.Message{}, tally: newTally()}
	webhook, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	context.AfterFunc(s.life, func() { _ = webhook.Close() })
	if err := s.writeConfigs(webhook.Addr()); err != nil {
		return err
	}
	links, err := net.Listen("unix", s.pathOf("driver"))
	if err != nil {
		return err
	}
	context.AfterFunc(s.life, func() { _ = links.Close() })
	s.running.Go(func() { _ = http.Serve(webhook, s.receiver) })
	s.running.Go(func() { acceptAll(links, s.crowd.serveLink) })
	s.running.Go(func() { s.crowd.keepConnecting(s.life) })
	sleeper := harness.ProcessOptions{Path: "/proc/self/exe", Args: []string{"-sleeper", s.pathOf("driver")}}
	if err := s.startProcess("sleeper", sleeper); err != nil {
		return err
	}
	if err := s.startGateways(ctx, 0, 3); err != nil {
		return err
	}
	if err := s.startGateways(ctx, 3, s.gateways); err != nil {
		return err
	}
	return s.startBrokers(ctx)
}

func (s *stand) writeConfigs(webhook net.Addr) error {
	ports, err := harness.FreePorts(4 * s.gateways)
	if err != nil {
		return err
	}
	s.url = fmt.Sprint("http://127.0.0.1:", ports[1])
	for i := range s.gateways {
		p := ports[4*i:]
		config := fmt.Appendf(nil, configFormat, i, s.pathOf("gw-", i), p[0], p[1], p[2], p[3], ports[3], ports[7],
			webhook, s.pathOf("secret"), s.offlineAfter, s.stop, !s.simulated)
		if err := os.WriteFile(s.pathOf("gw-", i, ".yaml"), config, 0o600); err != nil {
			return err
		}
		api, err := client.New(client.Options{URL: fmt.Sprint("http://127.0.0.1:", p[1])})
		if err != nil {
			return err
		}
		s.apis, s.crowd.backends = append(s.apis, api), append(s.crowd.backends, backend{port: uint16(p[0])})
	}
	return os.WriteFile(s.pathOf("secret"), []byte(rand.Text()+rand.Text()), 0o600)
}

func (s *stand) startProcess(name string, o harness.ProcessOptions) error {
	log, err := os.OpenFile(s.pathOf(name, ".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	o.Log = log
	p, err := harness.StartProcess(s.life, o)
	if err == nil {
		s.running.Go(func() { <-p.Exited() })
	}
	return err
}

// startGateways starts those from first to before end, and gives them devices once they are ready.
func (s *stand) startGateways(ctx context.Context, first, end int) error {
	for i := first; i < end; i++ {
		command := []string{s.program, "serve", "--config", s.pathOf("gw-", i, ".yaml")}
		if s.favour && i == 0 {
			command = append([]string{"setsid", "/bin/sh", "-ec", favourScript, "sh"}, command...)
		}
		err := s.startProcess(fmt.Sprint("gw-", i), harness.ProcessOptions{
			Path: command[0], Args: command[1:],
			Env: []string{
				"SCALE_DRIVER=" + s.pathOf("driver"), fmt.Sprint("SCALE_PORT=", s.crowd.backends[i].port),
				fmt.Sprint("SCALE_SIMULATED=", s.simulated),
			},
		})
		if err != nil {
			return err
		}
	}
	for i := first; i < end; i++ {
		err := await(ctx, func() error {
			if r, err := s.apis[i].Ready(ctx); err != nil || !r.Ready {
				return fmt.Errorf("gw-%d is not ready: %+v, %v", i, r, err)
			}
			return require(len(s.crowd.listProcesses(i)) == 1, "%s was not built with -tags scale", s.program)
		})
		if err != nil {
			return err
		}
		s.crowd.withLock(func() { s.crowd.backends[i].disabled = false })
	}
	return nil
}

// stopGateway returns when the process has ended and its devices know that.
func (s *stand) stopGateway(ctx context.Context, i int, signal syscall.Signal) error {
	c := s.crowd
	c.withLock(func() { c.backends[i].disabled = true })
	for _, pid := range c.listProcesses(i) {
		if err := syscall.Kill(pid, signal); err != nil {
			return err
		}
	}
	return await(ctx, func() error {
		if len(c.listProcesses(i)) > 0 {
			return fmt.Errorf("gw-%d still runs", i)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.cutSimulated(i)
		return require(c.backends[i].devices == 0, "gw-%d still has devices", i)
	})
}

// startBrokers starts workers with a node of each cluster. With simulated sockets they only answer probes.
func (s *stand) startBrokers(ctx context.Context) error {
	workers := 2
	if !s.simulated {
		workers = max(workers, (s.gateways*s.sessions+workerSessions-1)/workerSessions)
	}
	west, east := []string{"cluster", "add", "west"}, []string{"cluster", "add", "east"}
	for range workers {
		ports, err := harness.FreePorts(2)
		if err != nil {
			return err
		}
		args := []string{"-worker", s.pathOf("driver"), strconv.Itoa(ports[0]), strconv.Itoa(ports[1])}
		if err := s.startProcess("workers", harness.ProcessOptions{Path: "/proc/self/exe", Args: args}); err != nil {
			return err
		}
		const node = "--node=n%d=127.0.0.1:%[1]d"
		west, east = append(west, fmt.Sprintf(node, ports[0])), append(east, fmt.Sprintf(node, ports[1]))
		s.east = append(s.east, ports[1])
	}
	err := await(ctx, func() (err error) {
		s.crowd.withLock(func() { err = require(len(s.crowd.workers) == workers, "not all workers have started") })
		return err
	})
	if err != nil {
		return err
	}
	closeRate := []string{"settings", "set", "--close-rate", strconv.Itoa(2 * s.moveRate)}
	for _, args := range [][]string{west, east, {"policy", "set", "cluster", "west"}, closeRate} {
		cmd := exec.CommandContext(ctx, s.program, append(args, "--wait", "all")...)
		cmd.Env = []string{"TURNOUT_URL=" + s.url}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("turnout %v: %w: %s", args, err, out)
		}
	}
	return nil
}
