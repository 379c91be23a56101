package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// selection holds the flags that narrow a plan, so that one figure can be repeated quickly.
type selection struct {
	rows   string
	rounds int
	window time.Duration
}

func (s selection) applyTo(p *plan) error {
	if s.rounds < 0 || s.window < 0 {
		return errors.New("-rounds and -duration must not be negative")
	}
	if s.rows != "" {
		p.rows, p.flags = strings.Split(s.rows, ","), append(p.flags, "-rows", s.rows)
	}
	for _, name := range p.rows {
		if known := listWorkloadNames(); !slices.Contains(known, name) {
			return fmt.Errorf("there is no row %q, only %s", name, strings.Join(known, ","))
		}
	}
	if s.rounds > 0 {
		p.rounds, p.timedRounds = s.rounds, s.rounds
		p.flags = append(p.flags, "-rounds", fmt.Sprint(s.rounds))
	}
	if s.window > 0 {
		p.window, p.lone = s.window, s.window
		p.flags = append(p.flags, "-duration", s.window.String())
	}
	return nil
}

func listWorkloadNames() (names []string) {
	for _, l := range listWorkloads() {
		names = append(names, l.name)
	}
	return names
}

func (p plan) selectWorkloads(all []workload) []workload {
	return slices.DeleteFunc(all, func(l workload) bool { return len(p.rows) > 0 && !slices.Contains(p.rows, l.name) })
}
