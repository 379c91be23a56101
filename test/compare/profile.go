package main

import (
	"context"
	"debug/elf"
	"debug/gosym"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// costOwner is who spends a sample of CPU time.
type costOwner int

const (
	ownerGateway   costOwner = iota // its own code, Raft and Go's scheduler
	ownerTLS                        // crypto/tls with its allocations
	ownerSockets                    // the system calls of the event loops and handshakes
	ownerCollector                  // nearly all garbage is that of crypto/tls
	costOwners
)

const module = "github.com/turnout-mqtt/turnout/"

// profileHandshakes divides the CPU time of TLS connects by its owners. Their sum without the gateway's own part is the
// floor for faster code in the gateway.
func profileHandshakes(ctx context.Context, w *world, r *report) error {
	if _, err := exec.LookPath("perf"); err != nil {
		r.note("TLS connects were not profiled, because perf is not installed.")
		return nil
	}
	p, err := turnoutStarter.start(w, ctx)
	if err != nil {
		return err
	}
	defer p.stop()
	for _, l := range w.plan.selectWorkloads(listWorkloads()) {
		if !l.overTLS || l.mode != "connect" {
			continue
		}
		shares, err := l.profile(ctx, w, p)
		if err != nil {
			return p.explain(err)
		}
		var floor []float64
		for _, cost := range r.values[rowKey{l.cpu, p.name}] {
			floor = append(floor, cost*(1-shares[ownerGateway]/100))
		}
		r.note("%s: crypto/tls %.0f %%, socket calls %.0f %%, garbage collection %.0f %%, the rest %.0f %%. Ratio without the rest: %s.",
			l.cpu.name, shares[ownerTLS], shares[ownerSockets], shares[ownerCollector], shares[ownerGateway],
			formatRatio(floor, r.values[rowKey{l.cpu, haproxyStarter.name}]))
	}
	return nil
}

// profile returns each owner's percentage of the samples.
func (l workload) profile(ctx context.Context, w *world, p *proxy) (shares [costOwners]float64, err error) {
	functions, err := readFunctions(fmt.Sprintf("/proc/%d/exe", p.pid()))
	if err != nil {
		return shares, err
	}
	loaded := make(chan error)
	go func() {
		_, err := l.runAt(ctx, w, l.chooseTarget(p))
		loaded <- err
	}()
	time.Sleep(w.plan.warmup)
	file := filepath.Join(w.dir, "perf.data")
	out, err := exec.CommandContext(ctx, "perf", "record", "-N", "-g", "-F", "1999", "-o", file, "-p", strconv.Itoa(p.pid()),
		"sleep", fmt.Sprint(w.plan.window.Seconds())).CombinedOutput()
	if err = errors.Join(err, <-loaded); err == nil {
		out, err = exec.CommandContext(ctx, "perf", "script", "-i", file, "-F", "ip").Output()
	}
	if err != nil {
		return shares, fmt.Errorf("run perf: %w: %.300s", err, out)
	}
	samples := strings.Split(strings.TrimSpace(string(out)), "\n\n")
	for _, sample := range samples {
		shares[findOwner(functions.nameFrames(sample))] += 100 / float64(len(samples))
	}
	if shares[ownerTLS] == 0 {
		return shares, errors.New("perf found no stack with crypto/tls")
	}
	return shares, nil
}

// functionTable names the addresses of a program without symbols, from the table of Go's runtime.
type functionTable struct {
	*gosym.Table
	base uint64 // perf prints offsets in the file
}

func readFunctions(program string) (t functionTable, err error) {
	file, err := elf.Open(program)
	if err != nil {
		return t, err
	}
	defer file.Close()
	lines, err := file.Section(".gopclntab").Data()
	if text := file.Section(".text"); err == nil {
		t.base = text.Addr - text.Offset
		t.Table, err = gosym.NewTable(nil, gosym.NewLineTable(lines, text.Addr))
	}
	return t, err
}

// nameFrames returns the Go functions of a stack of hexadecimal addresses, the innermost first.
func (t functionTable) nameFrames(sample string) (stack []string) {
	for frame := range strings.FieldsSeq(sample) {
		address, _ := strconv.ParseUint(frame, 16, 64) // 0 is in no function
		if f := t.PCToFunc(t.base + address); f != nil {
			stack = append(stack, f.Name)
		}
	}
	return stack
}

// findOwner lets the innermost known frame decide, because crypto/tls calls the gateway to read and write.
func findOwner(stack []string) costOwner {
	for _, name := range stack {
		switch {
		case slices.Contains([]string{"runtime.gcBgMarkWorker", "runtime.gcAssistAlloc", "runtime.bgsweep"}, name):
			return ownerCollector
		case strings.HasPrefix(name, "crypto/tls."):
			return ownerTLS
		case strings.HasPrefix(name, module+"proxy/") && strings.HasSuffix(stack[0], "linux.Syscall6"):
			return ownerSockets
		case strings.HasPrefix(name, module):
			return ownerGateway
		}
	}
	return ownerGateway
}
