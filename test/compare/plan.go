package main

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// plan is how much is measured.
type plan struct {
	name        string
	rounds      int
	timedRounds int           // rounds of the parts throughput and own-core, whose figures vary more
	window      time.Duration // of one throughput figure
	warmup      time.Duration
	settle      time.Duration // sessions are idle this long before memory is read
	few         int           // sessions at the lower and the upper end of a slope
	many        int
	middle      int           // one more point for flatness
	lone        time.Duration // window of what is measured of Turnout alone
	ports       time.Duration // window without reuse of ports: long enough to use all of them
	rows        []string      // names of the workloads; empty: all
	flags       []string      // that changed the plan
}

var (
	fullPlan  = plan{name: "full", rounds: 3, timedRounds: 6, window: 4 * time.Second, warmup: time.Second, settle: 30 * time.Second, few: 1000, middle: 3000, many: 9000, lone: 10 * time.Second, ports: time.Minute}
	quickPlan = plan{name: "quick", rounds: 1, timedRounds: 1, window: 3 * time.Second, warmup: time.Second, settle: 3 * time.Second, few: 1000, middle: 3000, many: 9000, lone: 3 * time.Second, ports: 15 * time.Second}
)

const (
	connectClients = 10_000 // devices that connect and leave, over and over
	connectFlight  = 100    // of them at a time
	busySessions   = 500
	partialRate    = 10_000 // messages a second of the busy sessions together
	lightRate      = 1000   // too few for batches
	largeSessions  = 50     // that send messages of 64 KiB
	openRate       = 2000   // sessions a second while idle ones are opened, so that both proxies see the same
	openRateTLS    = 800
)

// part is something to measure.
type part struct {
	name    string
	measure func(ctx context.Context, w *world, r *report) error
}

var parts = []part{
	{"throughput", measureThroughput},
	{"tls-profile", profileHandshakes},
	{"idle", measureIdleCPU},
	{"own-core", measureOwnCore},
	{"ports", measurePorts},
	{"memory", measureMemory},
	{"flat", measureFlatness},
	{"fleet", measureFleet},
	{"stuck", measureStuck},
	{"silent", measureSilent},
}

func partNames() string {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	return strings.Join(names, ",")
}

// chooseParts returns the parts named in list, all for an empty one.
func chooseParts(list string) ([]part, error) {
	if list == "" {
		return parts, nil
	}
	var chosen []part
next:
	for name := range strings.SplitSeq(list, ",") {
		for _, p := range parts {
			if p.name == name {
				chosen = append(chosen, p)
				continue next
			}
		}
		return nil, fmt.Errorf("there is no part %q, only %s", name, partNames())
	}
	return chosen, nil
}
