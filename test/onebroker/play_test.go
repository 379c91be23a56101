//go:build onebroker

package onebroker

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

var (
	program   = flag.String("program", "../../bin/turnout", "the build that is judged")
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 1, "how many seeds to play")
	rounds    = flag.Int("rounds", 6, "rounds of a history")
	shrink    = flag.Int("shrink", 0, "plays to spend on shortening a failing history")
	replay    = flag.String("replay", "", "a file with the JSON of a history, to play instead of seeds")
	keep      = flag.String("keep", "", "a directory that keeps the logs of gateways and brokers")
)

func TestOneBroker(t *testing.T) {
	if *replay != "" {
		var h History
		text, err := os.ReadFile(*replay)
		if err == nil {
			err = json.Unmarshal(text, &h)
		}
		if err != nil {
			t.Fatal(err)
		}
		judge(t, h)
		return
	}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			judge(t, Generate(seed, *rounds))
		})
	}
}

func judge(t *testing.T, h History) {
	all, err := play(t, h, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	excused := map[string]int{}
	for _, d := range all {
		if d.Excuse != "" {
			excused[fmt.Sprintf("%s, but %s", d.Kind, d.Excuse)]++
		}
	}
	t.Logf("excused: %v", excused)
	faults := ListUnexcused(all)
	if len(faults) == 0 {
		return
	}
	for _, d := range faults[:min(len(faults), 10)] {
		t.Error(d)
	}
	h = Shrink(h, *shrink, func(shorter History) bool {
		all, _ := play(t, shorter, func(string, ...any) {})
		return slices.ContainsFunc(ListUnexcused(all), func(d Difference) bool { return d.Kind == faults[0].Kind })
	})
	text, _ := json.Marshal(h)
	t.Errorf("%d differences have no excuse. Replay this with -replay FILE:\n%s", len(faults), text)
}

func play(t *testing.T, h History, logf func(string, ...any)) ([]Difference, error) {
	path, err := filepath.Abs(*program)
	dir := t.TempDir()
	if err == nil && *keep != "" {
		dir, err = os.MkdirTemp(*keep, "play-")
		logf("logs are in %s", dir)
	}
	if err != nil {
		t.Fatal(err)
	}
	return Play(t.Context(), h, Options{Program: path, Dir: dir, Logf: logf})
}
