//go:build chaos && linux

package chaos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/checker"
	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/chaos/nemesis"
	"github.com/turnout-mqtt/turnout/test/chaos/schedule"
	"github.com/turnout-mqtt/turnout/test/chaos/stand"
)

var (
	seed     = flag.Uint64("seed", 0, "of the schedule and of the load; 0: a new one")
	seeds    = flag.Int("seeds", 1, "how many runs, with seeds one after the other")
	duration = flag.Duration("duration", time.Minute, "how long faults begin in each run")
	faults   = flag.String("faults", "", "kinds of faults to play, separated by commas; none: all")
	overtime = flag.Duration("overtime", 0, "how long after -duration a delayed fault may still begin")
	gateway  = flag.String("image", "", "image of the gateways; none: make image")
	around   = flag.String("image-test", "", "image of everything else; none: make image-test")
	overlay  = flag.String("overlay", "", "of go build, for gateways that are broken on purpose; with it no -image")
	output   = flag.String("output", "../../build/chaos", "directory for the reports, and for the recordings of runs that fail")
	devices  = flag.Int("devices", 40, "devices at the beginning, which stay; one more comes every second and stays for up to a minute")
)

// overhead is how long a run may take beside its faults: containers up, load, quiet, judgement, containers down.
const overhead = 30 * time.Minute

// aftermath is how long the load goes on once everything is mended, at least: the receiver's picture has to be true by then.
var aftermath = history.OfflineAfter + checker.Defaults().Converge + 2*time.Second

func TestChaos(t *testing.T) {
	kinds, err := schedule.Parse(*faults)
	if err != nil {
		t.Fatal(err)
	}
	first := *seed
	if first == 0 {
		first = rand.Uint64() >> 40
	}
	dir := t.TempDir()
	host := hostBinary(t, dir)
	turnout := *gateway
	if turnout == "" {
		binary := filepath.Join(dir, "turnout")
		build(t, ".", binary, "-overlay", *overlay, "github.com/turnout-mqtt/turnout/cmd/turnout")
		turnout = gatewayImage(t, binary)
	}
	around := aroundImage(t)
	var lines []string
	for i := range *seeds {
		o := schedule.Options{Seed: first + uint64(i), Duration: *duration, Only: kinds}
		t.Run(fmt.Sprintf("seed-%d", o.Seed), func(t *testing.T) {
			so := options(o, turnout, around, host)
			so.Registry = o.Seed%2 == 1
			report := run(t, o, so)
			if report == nil {
				return
			}
			t.Logf("\n%s", report.Table())
			lines = append(lines, report.Line())
			for _, v := range report.Violations() {
				t.Error(v)
			}
		})
	}
	t.Logf("%d of %d runs were judged\n%s", len(lines), *seeds, strings.Join(lines, "\n"))
}

// options are those of the stand for a run.
func options(o schedule.Options, turnout, around, host string) stand.Options {
	return stand.Options{Turnout: turnout, Around: around, Host: host, OfflineAfter: history.OfflineAfter, Load: stand.Load{
		Seed: o.Seed, Devices: *devices, Arrival: time.Second, Life: time.Minute, Pace: time.Second, Stay: 20 * time.Second, Clients: 4, Epoch: 30 * time.Second,
	}}
}

// gatewayImage has make image put a binary into the image that is shipped, and returns its tag. It is removed when the test is over.
func gatewayImage(t *testing.T, binary string) string {
	t.Helper()
	const tag = "turnout:chaos-built"
	makes(t, "--old-file", "build", "image", "BINARY="+binary, "IMAGE="+tag)
	t.Cleanup(func() {
		if out, err := exec.Command("docker", "image", "rm", tag).CombinedOutput(); err != nil {
			t.Errorf("remove image: %v\n%s", err, out)
		}
	})
	return tag
}

// aroundImage returns the tag of the image of everything but the gateways, and has make build it if there is none.
func aroundImage(t *testing.T) string {
	t.Helper()
	if *around == "" {
		*around = "turnout-test:chaos"
		makes(t, "image-test", "IMAGE_TEST="+*around)
	}
	return *around
}

// makes runs make in the root of the module.
func makes(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("make", append([]string{"--directory", filepath.Join("..", "..")}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("make: %v\n%s", err, out)
	}
}

func hostBinary(t *testing.T, dir string) string {
	t.Helper()
	host := filepath.Join(dir, "host")
	build(t, "host", host)
	return host
}

// build compiles a program with the module of the directory dir.
func build(t *testing.T, dir, to string, args ...string) {
	t.Helper()
	cmd := exec.Command("go", append([]string{"build", "-C", dir, "-trimpath", "-o", to}, args...)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
}

// run is one run: up, load, faults, quiet, judgement. It returns nil when there is nothing to judge, and has failed the test then.
func run(t *testing.T, o schedule.Options, so stand.Options) *checker.Report {
	t.Helper()
	plan := schedule.New(o)
	t.Logf("repeat by -seed %d -duration %s\n%s", o.Seed, o.Duration, schedule.Print(o, plan))
	ctx, cancel := context.WithTimeout(t.Context(), o.Duration+overhead)
	defer cancel()
	// What waits without the context would wait forever, because a run of many seeds has no limit of its own.
	hung := time.AfterFunc(o.Duration+overhead+5*time.Minute, func() { panic("the run is over its time and does not end") })
	defer hung.Stop()
	began := time.Now()
	so.Log = t.Logf
	s, err := stand.New(ctx, so)
	if err != nil {
		t.Errorf("stand: %v", err)
		return nil
	}
	t.Logf("the stand is up after %.1fs", time.Since(began).Seconds())
	out := filepath.Join(*output, strings.ReplaceAll(t.Name(), "/", "-"))
	if err := errors.Join(os.RemoveAll(out), os.MkdirAll(out, 0o755)); err != nil {
		t.Error(err)
	}
	var report *checker.Report
	defer func() {
		if t.Failed() || report != nil && len(report.Violations()) > 0 {
			keep(t, ctx, s, out)
		}
		if err := s.Close(context.WithoutCancel(ctx)); err != nil {
			t.Errorf("close stand: %v", err)
		}
	}()
	applications := &checker.Verdict{Invariant: "applications and their devices lost no acknowledged message"}
	visits, err := play(t, ctx, s, o, plan, so.Registry, applications)
	if err != nil {
		t.Errorf("play: %v", err)
	}
	t.Logf("the run is over after %.1fs", time.Since(began).Seconds())
	events, err := history.Read(s.Records)
	if err != nil {
		t.Errorf("read recordings: %v", err)
		return nil
	}
	report = checker.Check(events, checker.Defaults())
	report.Verdicts = append(report.Verdicts, visited(visits), applications)
	report.Verdicts = append(report.Verdicts, checker.CheckReports(events, checker.Defaults())...)
	report.Seed, report.Duration = o.Seed, o.Duration
	if err := report.Save(filepath.Join(out, "report.json")); err != nil {
		t.Error(err)
	}
	return report
}

// play has the load work while the schedule is played, and everything written down that the judgement needs.
func play(
	t *testing.T, ctx context.Context, s *stand.Stand, o schedule.Options, plan []schedule.Fault, registry bool,
	applications *checker.Verdict,
) (visits []stand.Visit, err error) {
	r, err := history.NewRecorder(s.Records, "nemesis")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	n := &nemesis.Nemesis{Stand: s, Record: r, Log: t.Logf, Duration: o.Duration + *overtime}
	n.Introduce(s.Gateways, s.Clusters)
	if registry {
		r.Add(history.Event{Kind: history.Registry})
	}
	clients, err := s.StartTraffic(ctx)
	if err != nil {
		return nil, err
	}
	defer clients.Close()
	stopMoves := s.MoveRoamers(ctx)
	defer stopMoves()
	if err := s.StartLoad(ctx); err != nil {
		return nil, err
	}
	r.Add(history.Event{Kind: history.RunBegin, Text: fmt.Sprintf("seed %d, %s", o.Seed, o.Duration)})
	played := n.Play(ctx, plan)
	r.Add(history.Event{Kind: history.RunEnd})
	moves, roamed := s.AwaitRoaming(ctx, 1)
	t.Logf("%d moves have carried the sessions of the roamers", moves)
	checked, wrong := clients.Judge(ctx) // while they go on: a waiting session needs another CONNECT
	stopMoves()
	release, held := s.HoldRoamers(ctx) // or the last move would miss its devices, and raise an alarm
	release()
	played = errors.Join(played, roamed, held)
	clients.Close()
	applications.Checked, applications.Count = checked, len(wrong)
	for _, text := range wrong {
		applications.Violations = append(applications.Violations, checker.Violation{What: text})
	}
	visits, err = n.Rest(ctx, aftermath)
	return visits, errors.Join(played, err)
}

// visited is the verdict on the devices of static clusters, whose nodes write no recordings.
func visited(visits []stand.Visit) *checker.Verdict {
	v := &checker.Verdict{Invariant: "devices of mosquitto and of the fake broker lost nothing"}
	if len(visits) == 0 {
		v.Violations = append(v.Violations, checker.Violation{What: "they did not come"})
	}
	for _, one := range visits {
		v.Checked += int(one.Bench.Counts.Received)
		for _, wrong := range one.Wrong() {
			v.Violations = append(v.Violations, checker.Violation{What: wrong})
		}
	}
	v.Count = len(v.Violations)
	return v
}

// keep saves what shows how a run failed.
func keep(t *testing.T, ctx context.Context, s *stand.Stand, out string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	for name, text := range s.Logs(ctx) {
		if err := os.WriteFile(filepath.Join(out, name+".log"), []byte(text), 0o644); err != nil {
			t.Error(err)
		}
	}
	if err := os.CopyFS(filepath.Join(out, "record"), os.DirFS(s.Records)); err != nil {
		t.Error(err)
	}
	t.Logf("logs and recordings are in %s", out)
}
