package onebroker

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// fleet is three gateways before the brokers of two clusters. The operator uses the command line.
type fleet struct {
	program, dir string
	gateways     map[string]*gateway
	brokers      map[string]*broker // by node
}

// gateway is one process after another: upgrades and restarts replace it.
type gateway struct {
	name                       string
	devices, applications, api string // addresses
	group                      int    // of its processes; 0 while it is killed
}

func startFleet(ctx context.Context, program, dir string, h *History) (*fleet, error) {
	f := &fleet{program: program, dir: dir, gateways: map[string]*gateway{}, brokers: map[string]*broker{}}
	ports, err := harness.FreePorts(5 * len(gatewayNames))
	if err != nil {
		return f, err
	}
	address := func(gateway, use int) string { return fmt.Sprint("127.0.0.1:", ports[5*gateway+use]) }
	for i, name := range gatewayNames {
		g := &gateway{name: name, devices: address(i, 0), applications: address(i, 1), api: address(i, 2)}
		config := fmt.Sprintf(`name: %s
data_dir: %s
listeners:
  - {name: mqtt, address: %q}
  - {name: apps, address: %q, role: application, clusters: ["*"], users: [application]}
api: {address: %q}
peer: {address: %q, gossip_address: %q, join: [%q, %q, %q], expect: 3}
upstream: {allow: ["127.0.0.0/8"]}
`, name, filepath.Join(dir, name), g.devices, g.applications, g.api, address(i, 3), address(i, 4), address(0, 4), address(1, 4), address(2, 4))
		if err := os.WriteFile(filepath.Join(dir, name+".yaml"), []byte(config), 0o600); err != nil {
			return f, err
		}
		f.gateways[name] = g
	}
	for _, node := range nodes {
		if f.brokers[node], err = startBroker(ctx, filepath.Join(dir, node), h); err != nil {
			return f, err
		}
	}
	if err := f.startKilled(ctx); err != nil {
		return f, err
	}
	return f, f.addClusters(ctx)
}

func (f *fleet) addClusters(ctx context.Context) error {
	var lines []string
	for _, cluster := range clusters {
		line := "cluster add " + cluster + " --channel mqtt --carry-sessions"
		for _, node := range nodes {
			if node[0] == cluster[0] {
				line += " --node " + node + "=" + f.brokers[node].Address()
			}
		}
		lines = append(lines, line)
	}
	for _, line := range append(lines, "policy set cluster "+clusters[0], "settings set --other-topics all") {
		if _, _, err := f.run(ctx, gatewayNames[0], line+" --wait all"); err != nil {
			return err
		}
	}
	return nil
}

// startKilled starts the gateways that do not run, and waits until all are ready.
func (f *fleet) startKilled(ctx context.Context) error {
	for _, g := range f.gateways {
		if g.group != 0 {
			continue
		}
		log, err := os.OpenFile(filepath.Join(f.dir, g.name+".log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		cmd := exec.Command(f.program, "serve", "--config", filepath.Join(f.dir, g.name+".yaml"))
		cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
		err = cmd.Start()
		if _ = log.Close(); err != nil {
			return fmt.Errorf("start gateway: %w", err)
		}
		g.group = cmd.Process.Pid
		go func() { _ = cmd.Wait() }() // it ends with the process
	}
	return harness.Eventually(ctx, "ready gateways", func() (bool, string) {
		for name := range f.gateways {
			if _, _, err := f.run(ctx, name, "health --ready"); err != nil {
				return false, err.Error()
			}
		}
		return true, ""
	})
}

// signal reaches all processes of a gateway.
func (g *gateway) signal(s syscall.Signal) {
	if g.group != 0 {
		_ = syscall.Kill(-g.group, s) // it fails only if they have ended
	}
}

// close kills the gateways. The brokers end with the context that started them.
func (f *fleet) close() {
	for _, g := range f.gateways {
		g.signal(syscall.SIGKILL)
	}
}

// findAddress is a load balancer without health checks.
func (f *fleet) findAddress(c *Client) string {
	g := f.gateways[gatewayNames[rand.IntN(len(gatewayNames))]]
	if c.Application {
		return g.applications
	}
	return g.devices
}

// run runs a command line against one gateway.
func (f *fleet) run(ctx context.Context, gateway, line string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, f.program, strings.Fields(line)...)
	var out, warnings bytes.Buffer
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "TURNOUT_URL=http://"+f.gateways[gateway].api), &out, &warnings
	if err = cmd.Run(); err != nil {
		err = fmt.Errorf("turnout %s: %w: %s", line, err, strings.TrimSpace(warnings.String()))
	}
	return out.String(), warnings.String(), err
}
