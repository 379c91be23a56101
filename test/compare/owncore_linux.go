package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// measureOwnCore gives each proxy one thread and one core, as a separate host would. The generator and the brokers get
// the other cores.
func measureOwnCore(ctx context.Context, w *world, r *report) (err error) {
	var all unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return fmt.Errorf("list cores: %w", err)
	}
	if all.Count() < 2 {
		r.note("A core for the proxy alone was not measured: the machine has only one.")
		return nil
	}
	own, others := splitCores(all)
	if err := pinProcess(os.Getpid(), others); err != nil { // its children inherit that
		return err
	}
	defer func() { err = errors.Join(err, pinProcess(os.Getpid(), all)) }()

	apart, err := newWorld(ctx, w.bin, w.plan)
	if err != nil {
		return err
	}
	defer apart.close()
	apart.threads, apart.started = 1, w.started
	loads := []workload{
		{name: "publish", mode: "publish", args: publishArgs(busySessions), cpu: rowOwnCoreCPU, rate: rowOwnCore},
		{name: "partial", mode: "publish", args: publishArgs(busySessions, arg("rate", partialRate)), cpu: rowOwnCorePartialCPU},
	}
	order := []starter{haproxyStarter.pinTo(own), turnoutStarter.pinTo(own), epollStarter.pinTo(own)}
	return measureRounds(ctx, apart, r, order, loads)
}

// splitCores takes the first core out of a set that is not empty.
func splitCores(all unix.CPUSet) (first, others unix.CPUSet) {
	core := 0
	for !all.IsSet(core) {
		core++
	}
	first.Set(core)
	all.Clear(core)
	return first, all
}

func (s starter) pinTo(cores unix.CPUSet) starter {
	return starter{s.name, func(w *world, ctx context.Context) (*proxy, error) {
		p, err := s.start(w, ctx)
		if err != nil {
			return nil, err
		}
		if err := pinProcess(p.pid(), cores); err != nil {
			p.stop()
			return nil, err
		}
		return p, nil
	}}
}

// pinProcess lets all threads of a process run only on the given cores.
func pinProcess(pid int, cores unix.CPUSet) error {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return fmt.Errorf("list threads: %w", err)
	}
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name()) // the kernel names threads by number
		if err := unix.SchedSetaffinity(id, &cores); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("pin thread: %w", err)
		}
	}
	return nil
}
