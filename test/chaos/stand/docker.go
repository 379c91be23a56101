//go:build linux

package stand

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"strings"
	"time"
)

const (
	// label marks everything that belongs to a stand, so that what an aborted run left can be found.
	label = "turnout.chaos"
	// prefix stands before the names of containers and of the network.
	prefix = "turnout-chaos-"
	// commandTimeout bounds one command. Stopping a container may take as long as its gateway's goodbye.
	commandTimeout = 90 * time.Second
)

// command runs a program and returns what it printed. The error shows the end of what it complained about.
func command(ctx context.Context, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = 2 * time.Second
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			err = fmt.Errorf("%w: %s", err, strings.TrimSpace(string(exit.Stderr)))
		}
		return "", fmt.Errorf("%s %s: %w", name, strings.Join(args[:min(len(args), 4)], " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}

func docker(ctx context.Context, args ...string) (string, error) {
	return command(ctx, "docker", args...)
}

// container is one container of the stand with an address of its own.
type container struct {
	name    string // without prefix
	address string
	network string
	image   string // also says whom it runs as
	env     []string
	mounts  []string // of docker run -v
	command []string
}

func (c *container) docker() string { return prefix + c.name }

// create makes the container without starting it.
func (c *container) create(ctx context.Context) error { return c.make(ctx, "create") }

// run makes the container and starts it.
func (c *container) run(ctx context.Context) error { return c.make(ctx, "run", "--detach") }

// work makes the container, starts it and waits for its end, which is an error unless its program says that all is well.
func (c *container) work(ctx context.Context) error { return c.make(ctx, "run") }

func (c *container) make(ctx context.Context, verb ...string) error {
	args := append(verb, "--name", c.docker(), "--label", label, "--hostname", c.name, "--network", c.network, "--ip", c.address,
		"--log-opt", "max-size=64m", "--stop-timeout", "40", "--no-healthcheck")
	for _, e := range c.env {
		args = append(args, "--env", e)
	}
	for _, m := range c.mounts {
		args = append(args, "--volume", m)
	}
	_, err := docker(ctx, append(append(args, c.image), c.command...)...)
	return err
}

func (c *container) do(ctx context.Context, verb string, options ...string) error {
	_, err := docker(ctx, append(append([]string{verb}, options...), c.docker())...)
	return err
}

func (c *container) start(ctx context.Context) error { return c.do(ctx, "start") }
func (c *container) kill(ctx context.Context) error  { return c.do(ctx, "kill", "--signal", "KILL") }
func (c *container) stop(ctx context.Context) error  { return c.do(ctx, "stop") }

// remove removes the container with all that is its own. That there is none is no error.
func (c *container) remove(ctx context.Context) error { return c.do(ctx, "rm", "--force") }

// pid is the number of its process on this machine.
func (c *container) pid(ctx context.Context) (string, error) {
	pid, err := docker(ctx, "inspect", "--format", "{{.State.Pid}}", c.docker())
	if err == nil && pid == "0" {
		err = fmt.Errorf("%s does not run", c.name)
	}
	return pid, err
}

// inside runs a program of this machine in the container's network.
func (c *container) inside(ctx context.Context, args ...string) error {
	_, err := c.output(ctx, args...)
	return err
}

// output does the same and returns what the program printed.
func (c *container) output(ctx context.Context, args ...string) (string, error) {
	pid, err := c.pid(ctx)
	if err != nil {
		return "", err
	}
	return command(ctx, "nsenter", append([]string{"--target", pid, "--net"}, args...)...)
}

// qdisc changes how the container's packets are sent on the private network. The interface has another name once the container was taken off it and
// put back.
func (c *container) qdisc(ctx context.Context, verb string, args ...string) error {
	addresses, err := c.output(ctx, "ip", "-oneline", "address", "show")
	if err != nil {
		return err
	}
	name := interfaceOf(addresses, c.address)
	if name == "" {
		return fmt.Errorf("%s has no interface with %s", c.name, c.address)
	}
	return c.inside(ctx, append([]string{"tc", "qdisc", verb, "dev", name, "root"}, args...)...)
}

// interfaceOf finds the interface with an address in lines such as
//
//	15: eth0    inet 10.213.0.11/16 brd 10.213.255.255 scope global eth0
func interfaceOf(lines, address string) string {
	for line := range strings.Lines(lines) {
		if f := strings.Fields(line); len(f) > 3 && strings.HasPrefix(f[3], address+"/") {
			return f[1]
		}
	}
	return ""
}

// labelled lists what docker has of the stand's: the verb is that of a listing, such as "ps --all".
func labelled(ctx context.Context, verb ...string) ([]string, error) {
	out, err := docker(ctx, append(verb, "--quiet", "--filter", "label="+label)...)
	return strings.Fields(out), err
}

// removeLeftovers removes every container and network that carries the label, whoever made it.
func removeLeftovers(ctx context.Context) error {
	containers, err := labelled(ctx, "ps", "--all")
	if err != nil {
		return err
	}
	for _, c := range containers { // one by one: Docker can miscount a network's endpoints when many leave at once
		if _, err := docker(ctx, "rm", "--force", "--volumes", c); err != nil {
			return err
		}
	}
	networks, err := labelled(ctx, "network", "ls")
	if err != nil {
		return err
	}
	for _, n := range networks {
		if _, err := docker(ctx, "network", "rm", n); err != nil {
			if !strings.Contains(err.Error(), "active endpoints") {
				return err
			}
			// Its containers are gone, so the count is wrong. The next run takes another address range.
			slog.Warn("docker keeps an empty network until its daemon restarts", "network", n)
		}
	}
	return nil
}

// createNetwork makes the private network on the first range that is free on this machine, and returns the first two bytes of its addresses.
func createNetwork(ctx context.Context) (network, base string, err error) {
	for second := range 20 {
		network, base = fmt.Sprint(prefix, "net-", second), fmt.Sprintf("10.%d.", second+213)
		if _, err = docker(ctx, "network", "create", "--label", label, "--subnet", base+"0.0/16", "--gateway", base+"0.1", network); err == nil {
			return network, base, nil
		}
		if !strings.Contains(err.Error(), "overlap") && !strings.Contains(err.Error(), "already exists") {
			break
		}
	}
	return "", "", err
}

// labelledNames returns the names of all containers of the stand.
func labelledNames(ctx context.Context) ([]string, error) {
	out, err := docker(ctx, "ps", "--all", "--filter", "label="+label, "--format", "{{.Names}}")
	return strings.Fields(out), err
}

// combined runs a program and returns everything that it printed.
func combined(ctx context.Context, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = 2 * time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}
