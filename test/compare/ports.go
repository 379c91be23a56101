package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// On loopback, Linux uses ports in TIME_WAIT again after a second, so a proxy never runs out of ports, even if each CONNECT takes one for a minute. With
// remote brokers it would. This part measures without that reuse, for so long that such a proxy needs more ports than there are.

// generatorAddresses are where devices connect from. Their side closes first, so each connect takes a port for a minute. Linux tries every other port
// first: an address has 14 000 ports that are found quickly, and this many addresses are enough for 22 000 connects a second.
const generatorAddresses = 100

func sourceAddressesArg() string {
	var from []string
	for i := range generatorAddresses {
		from = append(from, fmt.Sprintf("127.0.1.%d", i+1))
	}
	return arg("source-addresses", strings.Join(from, ","))
}

// portsResult is what the command in the namespace prints.
type portsResult struct {
	Rate     float64 // connects a second
	Failures string
}

// measurePorts runs this command again for each proxy, in a network namespace of its own: the settings of the host stay as they are, and no proxy finds
// ports that another one has used.
func measurePorts(ctx context.Context, w *world, r *report) error {
	if why := noNamespace(); why != "" {
		r.note("Connects with tcp_tw_reuse=0 were not measured: %s.", why)
		return nil
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	for _, s := range []starter{haproxyStarter, turnoutStarter} { // once: a window is as long as all rounds of the others
		var out bytes.Buffer
		cmd := exec.CommandContext(ctx, self, "-inside", s.name, fmt.Sprintf("-quick=%v", w.plan.name == quickPlan.name), "-bin", w.bin)
		cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &out, os.Stderr, ownNamespace()
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // it has processes to end
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s in a network namespace: %w", s.name, err)
		}
		var got portsResult
		if err := json.Unmarshal(out.Bytes(), &got); err != nil {
			return fmt.Errorf("read result: %w", err)
		}
		w.progress("%s: %.0f connects a second with tcp_tw_reuse=0 %s", s.name, got.Rate, got.Failures)
		r.add(rowNoReuse, s.name, got.Rate)
		if got.Failures != "" {
			r.note("connect with tcp_tw_reuse=0, %s: failed: %s", s.name, got.Failures)
		}
	}
	return nil
}

// measureInside is the part ports within the namespace.
func measureInside(ctx context.Context, bin, name string, p plan) error {
	if err := prepareNamespace(); err != nil {
		return err
	}
	w, err := newWorld(ctx, bin, p)
	if err != nil {
		return err
	}
	defer w.close()
	start := turnoutStarter.start
	if name == haproxyStarter.name {
		start = haproxyStarter.start
	}
	measured, err := start(w, ctx)
	if err != nil {
		return err
	}
	defer measured.stop()
	got, err := w.run(ctx, "connect", measured.plain, nil, arg("clients", connectClients), arg("connections", connectFlight),
		arg("duration", p.ports), arg("warmup", p.warmup), sourceAddressesArg())
	if err != nil {
		return measured.explain(err)
	}
	return json.NewEncoder(os.Stdout).Encode(portsResult{got.Rate, got.failures()})
}
