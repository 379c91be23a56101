// Command scale takes gateway processes with very many sessions through a move, an upgrade, a restart and the loss of a
// gateway. It judges by what devices, brokers and a webhook receiver see. It needs Linux and a turnout that was built
// with the tag "scale"; `make scale` runs it. docs/development/benchmarks.md has method and results.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

type options struct {
	program, keep                          string
	gateways, sessions                     int
	moved, moveRate, connectRate           int
	simulated, profile, targets, favour    bool
	reconnect, offlineAfter, stop, timeout time.Duration
}

func main() {
	var o options
	flag.StringVar(&o.program, "program", "build/turnout-scale", "turnout, built with -tags scale")
	flag.StringVar(&o.keep, "keep", "", "new directory for data, logs and profiles; default: a temporary one")
	flag.IntVar(&o.gateways, "gateways", 3, "gateway processes")
	flag.IntVar(&o.sessions, "sessions", 1000, "sessions per gateway")
	flag.BoolVar(&o.simulated, "simulated", false, "simulate the sockets of devices and brokers")
	flag.IntVar(&o.moved, "move", 200_000, "devices to move, at most")
	flag.IntVar(&o.moveRate, "move-rate", 5000, "devices a second")
	flag.IntVar(&o.connectRate, "connect-rate", 30_000, "connects a second, at most")
	flag.DurationVar(&o.reconnect, "reconnect", time.Second, "how long a device waits before it connects again")
	flag.DurationVar(&o.offlineAfter, "offline-after", 10*time.Second, "webhook.offline_after")
	flag.DurationVar(&o.stop, "stop", 25*time.Second, "shutdown.timeout")
	flag.DurationVar(&o.timeout, "timeout", 5*time.Minute, "limit for each step")
	flag.BoolVar(&o.profile, "profile", false, "write a CPU profile of each gateway and step; use it with -keep")
	flag.BoolVar(&o.targets, "targets", false, "also fail for a slow move, a wrong estimate or a pause of over 50 ms")
	flag.BoolVar(&o.favour, "favour", false, "give gw-0 priority for the CPUs, and measure only its loops; needs root")
	worker := flag.String("worker", "", "play devices and brokers for the driver at this socket")
	sleeper := flag.String("sleeper", "", "measure the pauses of the host for the driver at this socket")
	flag.Parse()

	var err error
	if *worker != "" {
		err = runWorker(*worker, flag.Args())
	} else if *sleeper != "" {
		err = runSleeper(*sleeper)
	} else {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		err = runDriver(ctx, o, os.Stdout)
		stop()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "scale:", err)
		os.Exit(1)
	}
}

func runDriver(ctx context.Context, o options, out io.Writer) (err error) {
	if o.gateways < 3 || min(o.sessions, o.moved, o.moveRate, o.connectRate) < 1 {
		return errors.New("-gateways must be at least 3, and sizes and rates at least 1")
	}
	dir := o.keep
	if dir == "" {
		dir, err = os.MkdirTemp("", "scale")
		defer os.RemoveAll(dir)
	} else {
		err = os.Mkdir(dir, 0o700)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &stand{options: o, dir: dir, life: ctx}
	defer s.running.Wait()
	defer cancel()
	j := &journey{stand: s, out: out}
	j.describeRun()
	if err := s.startAll(); err != nil {
		return err
	}
	return j.takeSteps()
}
