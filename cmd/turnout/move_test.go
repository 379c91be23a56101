package main

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/turnout-mqtt/turnout/api/client"
)

var (
	moveBegun = time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)
	moveEnded = moveBegun.Add(time.Hour)
)

// moving is the move 7 in some state.
func moving(state, reason string, p client.MoveProgress) client.Move {
	m := client.Move{
		ID: 7, State: state, Reason: reason, By: "ops", Started: moveBegun, Progress: p, Version: 12,
		MoveSpec: client.MoveSpec{From: "west", FromNode: "w1", To: "east", Pattern: "pump-*", Percent: 50, Rate: 20, Close: "disconnect", Waves: []client.MoveWave{{Percent: 1.5, Wait: 600}}, Window: "22:00-05:00"},
	}
	if state == "done" || state == "reverted" {
		m.Ended = &moveEnded
	}
	return m
}

func TestMoveVerbs(t *testing.T) {
	half := client.MoveProgress{Total: 2000, Moved: 1000, Live: 400, Arrived: 380, Missing: 20, Remaining: 50}
	all := client.MoveProgress{Total: 2000, Moved: 1990, Live: 800, Arrived: 780, Missing: 20, Skipped: 10}
	back := client.MoveProgress{Total: 2000, Moved: 1990, Reverted: 995}
	running, done := moving("running", "", half), moving("done", "", all)
	stopped := moving("stopped", "20 of 400 devices did not arrive", half)
	started := ok(client.MoveResult{WriteResult: written, Move: &running})
	room := 5000
	plan := client.MovePlan{
		Devices: 2000, Connected: 350, Seconds: 100, NodesUp: 2, Room: &room, LeftOut: map[string]int{"pinned": 3, "moving": 1, "new_reason": 4},
		Warnings: []string{"the rate is above the limit of east"}, Coverage: client.Coverage{Partial: true, Missing: []string{"gw-2"}},
	}
	later := client.MovePlan{Devices: 2000, Seconds: 100, NodesUp: 2, Begins: &moveEnded}
	waiting := moving("waiting", "outside its window, which opens at 13:00 UTC", client.MoveProgress{Total: 2000})
	const post, get = "POST /v1/moves", "GET /v1/moves/7"
	for _, tc := range []struct {
		name, args string
		answers    map[string][]answer
	}{
		{"move_start", "start --from west --from-node w1 --to east --pattern pump-* --prefix p --percent 50% --rate 20 --close close --wave 1%:10m --wave 10:1h --window 22:00-05:00 --arrive 2m --wait all",
			map[string][]answer{post: started}},
		{"move_start_json", "start --from west --to east -o json", map[string][]answer{post: started}},
		{"move_dry_run", "start --from west --to east --dry-run", map[string][]answer{post: ok(client.MoveResult{Plan: &plan})}},
		{"move_dry_run_waits", "start --from west --to east --dry-run --wave 1%:10m --wave 10%:1h --window 22:00-05:00", map[string][]answer{post: ok(client.MoveResult{Plan: &later})}},
		{"move_dry_run_nobody", "start --from west --to east --dry-run --pattern ^pump-", map[string][]answer{post: ok(client.MoveResult{Plan: &client.MovePlan{NodesUp: 2, Refusal: "nothing to move"}})}},
		{"move_start_waits", "start --from west --to east --window 22:00-05:00", map[string][]answer{post: ok(client.MoveResult{WriteResult: written, Move: &waiting})}},
		{"move_follow", "start --from west --to east --follow", map[string][]answer{post: started, get: append(ok(running), append(ok(moving("waiting", "until 12:10 UTC, after a wave", half)), ok(done)...)...)}},
		{"move_follow_json", "start --from west --to east --follow -o json", map[string][]answer{post: started, get: ok(done)}},
		{"move_stopped", "start --from west --to east --follow", map[string][]answer{post: started, get: ok(stopped)}},
		{"move_refused", "start --from west --to east", map[string][]answer{post: refused(422, client.Problem{
			Code: "invalid", Detail: "the request is invalid", Errors: []client.FieldError{{Location: "body.to", Message: "all nodes of the cluster are draining"}},
		})}},
		{"move_nowhere", "start --from west", nil},
		{"move_nobody", "start --to east", nil},
		{"move_rate_0", "start --from west --to east --rate 0", nil},
		{"move_percent_0", "start --from west --to east --percent 0", nil},
		{"move_empty_keys", "start --from west --to east --keys=", nil},
		{"move_empty_prefix", "start --from west --to east --prefix= --rate 0", nil},
		{"move_bad_wave", "start --from west --to east --wave 10m", nil},
		{"move_list", "list", map[string][]answer{"GET /v1/moves": ok(client.MoveList{Items: []client.Move{stopped, done}})}},
		{"move_show", "show 7", map[string][]answer{get: ok(done), "GET /v1/moves/7/missing": ok(client.MissingDevices{More: true, Items: []client.MissingDevice{{Key: "pump\x1b1", Last: "not authorized"}, {Key: "pump-2"}}})}},
		{"move_show_reverted", "show 7", map[string][]answer{get: ok(moving("reverted", "", back))}},
		{"move_show_no_number", "show west", nil},
		{"move_pause", "pause 7", map[string][]answer{"POST /v1/moves/7/pause": ok(written)}},
		{"move_cancel", "cancel 7 -o json", map[string][]answer{"POST /v1/moves/7/cancel": ok(written)}},
		{"move_resume", "resume 7", map[string][]answer{"POST /v1/moves/7/resume": ok(written)}},
		{"move_revert_follow", "revert 7 --follow", map[string][]answer{"POST /v1/moves/7/revert": ok(written), get: append(ok(moving("reverting", "", back)), ok(moving("reverted", "", back))...)}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := newGateway(t, tc.answers)
			args := append([]string{"move"}, strings.Fields(tc.args)...)
			golden(t, tc.name, transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
		})
	}
	t.Run("rebalance", func(t *testing.T) {
		m := running
		m.MoveSpec = client.MoveSpec{Kind: "rebalance", From: "west", To: "west", Rate: 5}
		g := newGateway(t, map[string][]answer{post: ok(client.MoveResult{WriteResult: written, Move: &m})})
		args := strings.Fields("cluster rebalance west --rate 5")
		golden(t, "rebalance", transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
	})
}

// TestKeyFiles reads lists as people have them. Each names the same two devices.
func TestKeyFiles(t *testing.T) {
	wide := []byte{0xFF, 0xFE}
	for _, u := range utf16.Encode([]rune("key\r\npump-ü\r\npump 2\r\n")) {
		wide = binary.LittleEndian.AppendUint16(wide, u)
	}
	running := moving("running", "", client.MoveProgress{})
	const want = "{\"to\":\"east\"}\n> {\"key\":\"pump-ü\"}\n> {\"key\":\"pump 2\"}"
	for name, text := range map[string]string{
		"one per line":    "pump-ü\npump 2\n",
		"BOM and CRLF":    "\ufeffpump-ü\r\n\r\npump 2\r\n\r\n",
		"UTF-16":          string(wide),
		"quotes, header":  "\"key\"\n\"pump-ü\"\n\n\"pump 2\"",
		"column of a CSV": "site;Key;serial\nwest;pump-ü;1\nnorth;\"pump 2\";2\n",
		"an export":       "{\"key\":\"pump-ü\",\"cluster\":\"west\"}\n{\"key\":\"pump 2\"}\n",
	} {
		t.Run(name, func(t *testing.T) {
			g := newGateway(t, map[string][]answer{"POST /v1/moves:listed": ok(client.MoveResult{Move: &running})})
			path := filepath.Join(t.TempDir(), "keys")
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			got := run(t, []string{"TURNOUT_URL=" + g.URL}, "", "move", "start", "--to", "east", "--keys", path)
			asked := strings.ReplaceAll(strings.Join(g.asked, "\n"), "\n", "\n> ")
			if got.code != 0 || !strings.HasSuffix(asked, want) {
				t.Errorf("exit %d, stderr %q, sent\n%s", got.code, got.stderr, asked)
			}
		})
	}
	for name, text := range map[string]string{"empty": "\n\r\n", "too long": strings.Repeat("a\n", client.MaxMoveKeys+1), "no text": "\x00\x01\x02", "long key": strings.Repeat("x", 300)} {
		t.Run(name, func(t *testing.T) {
			g := newGateway(t, nil)
			got := run(t, []string{"TURNOUT_URL=" + g.URL}, text, "move", "start", "--to", "east", "--keys", "-")
			if got.code != 1 || len(g.asked) > 0 || strings.Count(got.stderr, "\n") > 2 {
				t.Errorf("exit %d, asked %v, stderr %q", got.code, g.asked, got.stderr)
			}
			t.Log(got.stderr)
		})
	}
}

// Keys of a list that no record has, such as those that a spreadsheet has changed, do not pass in silence.
func TestMoveOfAListThatIsNotWhole(t *testing.T) {
	running := moving("running", "", client.MoveProgress{Total: 2})
	for text, want := range map[string]string{"key\n000417\n417\npump\n": "1 of the 3 rows in the list move no device", "000417\npump\n": ""} {
		g := newGateway(t, map[string][]answer{"POST /v1/moves:listed": ok(client.MoveResult{Move: &running})})
		got := run(t, []string{"TURNOUT_URL=" + g.URL}, text, "move", "start", "--to", "east", "--keys", "-")
		if got.code != 0 || !strings.Contains(got.stderr, want) || want == "" && got.stderr != "" {
			t.Errorf("%q: exit %d, stderr %q", text, got.code, got.stderr)
		}
	}
}

// TestOneOrNone checks texts about a single device and about a pin that is taken away.
func TestOneOrNone(t *testing.T) {
	one := client.Move{MoveSpec: client.MoveSpec{From: "west", To: "east"}, Progress: client.MoveProgress{Total: 1}}
	if got, want := moveText(&one), "1 device from west to east"; got != want {
		t.Errorf("a move of one device is %q, want %q", got, want)
	}
	g := newGateway(t, map[string][]answer{"PATCH /v1/devices/m1": ok(client.WriteResult{Index: 5})})
	if r := run(t, []string{"TURNOUT_URL=" + g.URL}, "", "device", "pin", "m1", ""); r.stdout != "device m1 no longer pinned\n" {
		t.Errorf("taking a pin away says %q, %q", r.stdout, r.stderr)
	}
}
