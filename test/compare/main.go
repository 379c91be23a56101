package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

func main() {
	quick := flag.Bool("quick", false, "about six minutes: one round, short windows; for a look, not for the record")
	bin := flag.String("bin", "bin", "directory of the binaries turnout and turnout-bench")
	only := flag.String("only", "", "measure only these parts, with commas between them: "+partNames())
	var s selection
	flag.StringVar(&s.rows, "rows", "", "measure only these loads of the part throughput, with commas between them: "+
		strings.Join(listWorkloadNames(), ","))
	flag.IntVar(&s.rounds, "rounds", 0, "number of rounds; 0 keeps the default")
	flag.DurationVar(&s.window, "duration", 0, "how long each load is measured in a round; 0 keeps the default")
	inside := flag.String("inside", "", "for the command itself: measure the part ports of this proxy in a new network namespace, and print JSON")
	libraries := flag.Bool("libraries", false, "for the command itself: run only Raft and gossip, for the part idle")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	p := fullPlan
	if *quick {
		p = quickPlan
	}
	if s.rows != "" && *only == "" {
		*only = "throughput"
	}
	measure := func() error { return compare(ctx, *bin, *only, p) }
	if *inside != "" {
		measure = func() error { return measureInside(ctx, *bin, *inside, p) }
	}
	if *libraries {
		measure = func() error { return runLibraries(ctx) }
	}
	err := s.applyTo(&p)
	if err == nil {
		err = measure()
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// compare measures and prints. What was measured is printed even if something else could not be.
func compare(ctx context.Context, bin, only string, p plan) error {
	chosen, err := chooseParts(only)
	if err != nil {
		return err
	}
	w, err := newWorld(ctx, bin, p)
	if err != nil {
		return err
	}
	defer w.close()
	r := newReport(w, p)
	for _, part := range chosen {
		w.progress("%s", part.name)
		if err := part.measure(ctx, w, r); err != nil {
			r.fail(part.name, err)
		}
		if err := errors.Join(ctx.Err(), w.brokersRun()); err != nil {
			r.fail(part.name, err)
			break
		}
	}
	r.write(os.Stdout)
	return r.err()
}
