//go:build integration

package onebroker

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// gateSeeds are fixed, so that a failure of the gate comes from a change and not from chance. They are short, and
// have every step of the operator, every role, naps, a broadcast, retained values, and faults of gateways and brokers.
const gateSeeds = "20,31,43,48,70,93,96,125,133,169,195,196"

// panelSeeds join the gate's seeds, with the role Panel. In seed 10, devices move while gateways are frozen.
var panelSeeds = []uint64{3, 10}

var (
	program    = flag.String("program", "../../bin/turnout", "the build that is judged")
	seeds      = flag.String("seeds", gateSeeds, "seeds and ranges of them, such as 7,20-29")
	duration   = flag.Duration("duration", 0, "go on with the seeds after the last one for this long")
	atOnce     = flag.Int("at-once", 12, "plays that run side by side")
	rounds     = flag.Int("rounds", 6, "rounds of a history")
	groups     = flag.String("groups", "", "further groups of steps, separated by commas")
	roles      = flag.String("roles", "", "the kinds of backends of every history, separated by commas, or none; by default each seed draws them")
	grace      = flag.Duration("grace", 40*time.Second, "how long Turnout may take to catch up with the plain broker")
	ignore     = flag.String("ignore", "", "kinds of differences that do not count, separated by commas")
	shrink     = flag.Int("shrink", 0, "plays to spend on shortening a failing history")
	replay     = flag.String("replay", "", "files with the JSON of a history, separated by commas, to play instead of seeds")
	keep       = flag.String("keep", "", "a directory that keeps the histories, records and logs of failing plays")
	launcher   = flag.String("emqx", "", "a program that runs an EMQX node, to use instead of Mosquitto on Turnout's side")
	mountpoint = flag.String("mountpoint", "", "the mountpoint of the EMQX nodes")
)

// court runs plays side by side, and counts their excuses.
type court struct {
	ctx   context.Context
	ports chan []int // a set for each play that may begin

	mu                 sync.Mutex
	histories, repeats int // repeats counts the plays that were repeated after an overload
	excused            map[string]int
	steps              map[bool]map[Action]map[Outcome]int // by whether the operator heeds
}

func TestOneBroker(t *testing.T) {
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM) // gateways would outlive the test
	defer stop()
	c := &court{ctx: ctx, ports: make(chan []int, *atOnce), excused: map[string]int{}}
	c.steps = map[bool]map[Action]map[Outcome]int{false: {}, true: {}}
	if *keep != "" {
		if err := os.MkdirAll(*keep, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for range *atOnce {
		ports, err := harness.FreePorts(PortCount)
		if err != nil {
			t.Fatal(err)
		}
		c.ports <- ports
	}
	var running sync.WaitGroup
	places := make(chan struct{}, *atOnce)
	listHistories(t, func(name string, h History) bool {
		places <- struct{}{}
		running.Go(func() {
			defer func() { <-places }()
			t.Run(name, func(t *testing.T) { c.judge(t, name, h) })
		})
		pause(ctx, time.Second/2) // starting costs most
		return ctx.Err() == nil
	})
	running.Wait()
	for _, excuse := range slices.Sorted(maps.Keys(c.excused)) {
		t.Logf("%6d times %s", c.excused[excuse], excuse)
	}
	c.reportSteps(t)
	t.Logf("%d histories; %d plays were repeated after an overload", c.histories, c.repeats)
}

// reportSteps fails if heeding operators have avoided losses by doing little. A few steps prove nothing either way.
func (c *court) reportSteps(t *testing.T) {
	done, all := 0, 0
	for _, heeds := range []bool{false, true} {
		for _, do := range slices.Sorted(maps.Keys(c.steps[heeds])) {
			var counts []string
			for _, outcome := range []Outcome{Done, Risked, Skipped, Refused, Idle} {
				if n := c.steps[heeds][do][outcome]; n > 0 {
					counts = append(counts, fmt.Sprint(n, " ", outcome))
				}
			}
			t.Logf("heeding %-5t %-34s %s", heeds, do, strings.Join(counts, ", "))
		}
	}
	for _, do := range operatorSteps {
		for outcome, n := range c.steps[true][do] {
			if all += n; outcome == Done {
				done += n
			}
		}
	}
	if t.Logf("heeding operators got %d of %d steps done", done, all); all >= 3**rounds && 2*done <= all {
		t.Error("that is too few for a pass to mean something")
	}
}

func (c *court) countStep(heeds bool, do Action, outcome Outcome) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.steps[heeds][do] == nil {
		c.steps[heeds][do] = map[Outcome]int{}
	}
	c.steps[heeds][do][outcome]++
}

func TestGateSeedsHaveEveryChange(t *testing.T) {
	var all History
	for _, text := range splitList(gateSeeds) {
		seed, _ := strconv.ParseUint(text, 10, 64)
		h := Generate(seed, Profile{Rounds: 6})
		all.Rounds, all.Clients = append(all.Rounds, h.Rounds...), append(all.Clients, h.Clients...)
		all.Uncarried, all.Roles = all.Uncarried+h.Uncarried, append(all.Roles, h.Roles...)
		t.Logf("seed %d has the roles %v", seed, h.Roles)
	}
	for _, role := range Roles {
		if !slices.Contains(all.Roles, role) {
			t.Errorf("no seed of the gate has the role %q", role)
		}
	}
	for _, do := range operatorSteps {
		if !all.has(do) {
			t.Errorf("no seed of the gate has the step %q", do)
		}
	}
	if all.Uncarried == "" || !slices.ContainsFunc(all.Clients, func(c Client) bool { return c.Narrow }) {
		t.Error("the gate lacks a cluster that does not carry sessions, or a listener with one cluster")
	}
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

func listHistories(t *testing.T, yield func(name string, h History) bool) {
	for _, path := range splitList(*replay) {
		var h History
		text, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(text, &h)
		}
		if err != nil {
			t.Error(err)
		} else if !yield(strings.TrimSuffix(filepath.Base(path), ".json"), h) {
			return
		}
	}
	if *replay != "" {
		return
	}
	profile := Profile{Rounds: *rounds, EMQX: *launcher != ""}
	for _, name := range splitList(*groups) {
		if profile.Groups = append(profile.Groups, Group(name)); !slices.Contains(Groups, Group(name)) {
			t.Fatalf("-groups: %q is not one of %q", name, Groups)
		}
	}
	for _, name := range splitList(*roles) {
		if profile.Roles = append(profile.Roles, Role(name)); name != "none" && !slices.Contains(AllRoles, Role(name)) {
			t.Fatalf("-roles: %q is not one of %q", name, AllRoles)
		}
	}
	if *seeds == gateSeeds && *roles == "" {
		sharing := profile
		sharing.Roles = []Role{Panel}
		for _, seed := range panelSeeds {
			if !yield(fmt.Sprint("panel-", seed), Generate(seed, sharing)) {
				return
			}
		}
	}
	end, ranges := time.Now().Add(*duration), splitList(*seeds)
	for i, text := range ranges {
		ends := strings.Split(text, "-")
		first, err := strconv.ParseUint(ends[0], 10, 64)
		last, err2 := strconv.ParseUint(ends[len(ends)-1], 10, 64)
		if err != nil || err2 != nil {
			t.Errorf("-seeds: %q is no seed and no range", text)
			return
		}
		for seed := first; seed <= last || i == len(ranges)-1 && time.Now().Before(end); seed++ {
			if !yield(fmt.Sprint("seed-", seed), Generate(seed, profile)) {
				return
			}
		}
	}
}

func (c *court) judge(t *testing.T, name string, h History) {
	all, err := c.play(t, name, h, t.Logf)
	repeats := 0
	for ; errors.Is(err, ErrOverloaded) && repeats < 2 && c.ctx.Err() == nil; repeats++ {
		faults := ListUnexcused(all)
		t.Logf("playing again after %d differences without an excuse %v: %v", len(faults), faults[:min(len(faults), 3)], err)
		all, err = c.play(t, name, h, t.Logf)
	}
	if err != nil {
		t.Error(err)
	}
	c.mu.Lock()
	c.histories, c.repeats = c.histories+1, c.repeats+repeats
	for _, d := range all {
		if d.Excuse != "" {
			c.excused[fmt.Sprintf("%s, but %s", d.Kind, d.Excuse)]++
		}
	}
	c.mu.Unlock()
	faults := ListUnexcused(all)
	if len(faults) == 0 {
		return
	}
	for _, d := range faults[:min(len(faults), 6)] {
		t.Error(d)
	}
	if *shrink > 0 {
		h = c.shorten(t, h, faults)
	}
	text, _ := json.Marshal(h)
	if *keep != "" {
		if path := filepath.Join(*keep, name+".json"); os.WriteFile(path, text, 0o600) == nil {
			t.Fatalf("%d differences have no excuse. Replay them with -replay %s", len(faults), path)
		}
	}
	t.Fatalf("%d differences have no excuse. Replay this with -replay FILE:\n%s", len(faults), text)
}

// shorten keeps the kind of the first difference, and whether a device or an application saw it.
func (c *court) shorten(t *testing.T, h History, faults []Difference) History {
	first := faults[0]
	fails := func(shorter History) bool {
		all, err := c.play(t, "", shorter, func(string, ...any) {})
		return err == nil && slices.ContainsFunc(ListUnexcused(all), func(d Difference) bool {
			return d.Kind == first.Kind && h.findClient(d.Client).Application == h.findClient(first.Client).Application
		})
	}
	for _, lastRound := range []int{faults[len(faults)-1].Round, len(h.Rounds)} {
		if narrow := Narrow(h, first, lastRound); fails(narrow) {
			return Shrink(narrow, *shrink, *atOnce, fails)
		}
	}
	return Shrink(h, *shrink, *atOnce, fails)
}

// play keeps the files of a failing play that has a name, if the user wants that.
func (c *court) play(t *testing.T, name string, h History, logf func(string, ...any)) (all []Difference, err error) {
	ports := <-c.ports
	defer func() { c.ports <- ports }()
	o := Options{Launcher: *launcher, Mountpoint: *mountpoint, Ports: ports, Grace: *grace, Verbose: *keep != "" && name != "", Logf: logf}
	o.Count = func(do Action, outcome Outcome) {
		if name != "" {
			c.countStep(h.Heeds, do, outcome)
		}
	}
	for _, kind := range splitList(*ignore) {
		o.Ignore = append(o.Ignore, Kind(kind))
	}
	if o.Program, err = filepath.Abs(*program); err != nil {
		return nil, err
	}
	if o.Dir, err = os.MkdirTemp(*keep, name+"-"); err != nil {
		return nil, err
	}
	all, err = Play(c.ctx, h, o)
	if o.Verbose && (err != nil || len(ListUnexcused(all)) > 0) {
		logf("records and logs are in %s", o.Dir)
	} else if err := os.RemoveAll(o.Dir); err != nil {
		t.Error(err)
	}
	return all, err
}
