package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// changeVerb is a command line that makes an assessed change. FILE stands for a file with the data.
type changeVerb struct {
	line, data string
	unblocked  bool // no finding blocks it
}

var changeVerbs = []changeVerb{
	{line: "application remove billing"},
	{line: "apply -f FILE", data: "policy: {policy: refuse}\n"},
	{line: "cluster add east --node a=127.0.0.1:1"},
	{line: "cluster set west --weight 0"},
	{line: "cluster remove west"},
	{line: "cluster rebalance west", unblocked: true},
	{line: "cluster node drain west w2"},
	{line: "cluster node undrain west w2"},
	{line: "cluster node remove west w2"},
	{line: "device assign pump-1 west"},
	{line: "device block pump-1"},
	{line: "device block --file FILE", data: "key\npump-1\n", unblocked: true},
	{line: "device unblock pump-1"},
	{line: "device pin pump-1 w2"},
	{line: "device pin w2 --prefix pump-", unblocked: true},
	{line: "device remove pump-1 pump-2"},
	{line: "device remove --file FILE", data: "key\npump-1\n", unblocked: true},
	{line: "device import FILE", data: "key,cluster\npump-1,west\n", unblocked: true},
	{line: "device import FILE", data: `{"key":"pump-1","cluster":"west"}` + "\n", unblocked: true},
	{line: "move start --from west --to east", unblocked: true},
	{line: "move start --to east --keys FILE", data: "key\npump-1\n", unblocked: true},
	{line: "move resume 1", unblocked: true},
	{line: "move revert 1", unblocked: true},
	{line: "policy set refuse"},
	{line: "rule add pumps --key pump-* --refuse"},
	{line: "rule set pumps --refuse"},
	{line: "rule move pumps --position 1"},
	{line: "rule remove pumps"},
	{line: "rule apply FILE", data: "rules: []\n"},
	{line: "settings set --close-rate 5"},
	{line: "settings set-identity {username}"},
	{line: "topic share groups/#"},
	{line: "topic unshare groups/#"},
	{line: restoreLine, data: "backup of pump-1"},
}

// restoreLine is never asked, because a restore needs --yes anyway.
const restoreLine = "snapshot restore FILE --yes"

func (v changeVerb) args(t *testing.T, g *assessingGateway, flags string) []string {
	args := strings.Fields(v.line + " " + flags)
	if i := slices.Index(args, "FILE"); i >= 0 {
		args[i] = writeFile(t, "data", v.data)
	}
	if args[0] == "cluster" && (args[1] == "add" || args[1] == "set") {
		return append(args, "--gateway-url", g.url)
	}
	return append(args, "--url", g.url)
}

var (
	harmless = &client.Assessment{Relocations: []client.Relocation{{From: "west", To: "east", Devices: 1}}}
	lossy    = &client.Assessment{Relocations: harmless.Relocations, Findings: sessionsWait.Findings}
	blocking = &client.Assessment{Findings: []client.Finding{{
		Severity: client.SeverityLoss, Blocks: true, Count: 7, Message: sessionsWait.Findings[0].Message, Remedy: "wait",
	}}}
)

const findingText = "the sessions of 7 devices wait there"

// assessingGateway gives every change the same assessment, and refuses as the admin API does.
type assessingGateway struct {
	url     string
	found   *client.Assessment
	later   []*client.Assessment // after each dry run, the next of these replaces found
	unknown []string             // query parameters that it refuses, as an older gateway does

	mu              sync.Mutex
	dryRuns, writes []string // their bodies
}

func newAssessingGateway(t *testing.T, found *client.Assessment, unknown ...string) *assessingGateway {
	g := &assessingGateway{found: found, unknown: unknown}
	server := httptest.NewServer(g)
	t.Cleanup(server.Close)
	g.url = server.URL
	return g
}

func (g *assessingGateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	q, path := r.URL.Query(), r.URL.Path
	out := map[string]any{"assessment": g.found, "version": 1, "key": "pump-1"}
	problem := client.Problem{Status: http.StatusUnprocessableEntity}
	for _, name := range g.unknown {
		if q.Has(name) {
			e := client.FieldError{Location: "query." + name, Message: "unknown query parameter"}
			problem.Errors = append(problem.Errors, e)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case path == "/v1/devices:export":
		out = map[string]any{"key": "pump-1"}
	case path == "/v1/clusters":
		out["items"] = []client.Cluster{west}
	case path == "/v1/applications":
		out["items"] = []map[string]string{{"id": "a1", "client_id": "billing"}}
	case r.Method == http.MethodGet || strings.HasSuffix(path, "check") || problem.Errors != nil:
	case q.Has("dry_run"):
		g.dryRuns = append(g.dryRuns, string(body))
		plan := client.MovePlan{Devices: 1, Assessment: g.found}
		if g.found != nil && len(g.found.Findings) > 0 {
			plan.Warnings = []string{g.found.Findings[0].Text()}
		}
		out["plan"], out["dry_run"], out["changes"] = plan, true, map[string]any{"assessment": g.found}
		if g.found != nil && path == "/v1/snapshot" {
			out["accept"] = client.Accept(g.found.Findings)
		}
		if len(g.later) > 0 {
			g.found, g.later = g.later[0], g.later[1:]
		}
	case q.Has("accept") && len(client.Accepted(q.Get("accept")).ListNew(g.found.Findings)) > 0:
		problem = client.Problem{Status: http.StatusConflict, Code: client.CodeInUse, Assessment: g.found}
		problem.Errors = []client.FieldError{{Location: "query.accept", Message: "is outdated"}}
	case g.found.Blocks() && !q.Has("force"):
		problem = client.Problem{Status: http.StatusConflict, Code: client.CodeInUse, Assessment: g.found}
		problem.Errors = []client.FieldError{{Location: "query.force", Message: g.found.Findings[0].Text()}}
	default:
		g.writes = append(g.writes, string(body))
		out["move"] = client.Move{ID: 1, Progress: client.MoveProgress{Total: 1}}
	}
	if path == "/v1/fleet:apply" {
		out["changes"] = []client.FleetChange{{Kind: "policy", Action: client.FleetUpdate}}
	}
	if problem.Errors != nil {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(problem.Status)
		_ = json.NewEncoder(w).Encode(problem)
		return
	}
	_ = json.NewEncoder(w).Encode(out)
}

// hasWritten reports whether the change was made. It fails the test if the change lacks data that its dry run had.
func (g *assessingGateway) hasWritten(t *testing.T) bool {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.writes) > 0 && len(g.dryRuns) > 0 && g.writes[0] != g.dryRuns[0] {
		t.Errorf("the dry run had %q, and the change %q", g.dryRuns[0], g.writes[0])
	}
	return len(g.writes) > 0
}

// TestEveryWriteIsAssessed finds a new verb that writes without runChange.
func TestEveryWriteIsAssessed(t *testing.T) {
	exempt := []string{"gateway remove", "move pause", "move cancel"} // they move no device
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		verb := strings.TrimPrefix(c.CommandPath(), "turnout ")
		runs := func(v changeVerb) bool { return strings.HasPrefix(v.line, verb+" ") }
		writes := c.Flag("wait") != nil && c.Flag("wait").Value.Type() == "all"
		if writes && !slices.ContainsFunc(changeVerbs, runs) && !slices.Contains(exempt, verb) {
			t.Errorf("%s is not in changeVerbs", verb)
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit((&app{}).rootCommand())
}

func TestChangesInScripts(t *testing.T) {
	t.Parallel()
	for _, v := range changeVerbs {
		t.Run(v.line, func(t *testing.T) {
			plain := run(t, nil, "", v.args(t, newAssessingGateway(t, nil), "")...)
			for _, tc := range []struct {
				flags    string
				found    *client.Assessment
				code     int
				writes   bool
				findings int
				says     string
			}{
				{"", harmless, exitOK, true, 0, ""},
				{"", lossy, exitOK, true, 1, ""},
				{"", blocking, exitError, false, 1, "409 in_use: " + errBlocked.Error()},
				{"--force", blocking, exitOK, true, 1, ""},
				{"--dry-run", harmless, exitOK, false, 0, "from west to east\nno messages or sessions would be lost"},
				{"--dry-run", lossy, exitOK, false, 1, `(meter-1, "pump\x1b7", ...); wait for them`},
				{"--dry-run", blocking, exitError, false, 1, errWouldBlock.Error()},
				{"--dry-run --force", blocking, exitOK, false, 1, ""},
				{"--dry-run -o json", lossy, exitOK, false, 0, `"message": "` + findingText},
			} {
				if tc.found.Blocks() && v.unblocked {
					continue
				}
				g := newAssessingGateway(t, tc.found)
				r := run(t, nil, "y\n", v.args(t, g, tc.flags)...)
				if r.code != tc.code || g.hasWritten(t) != tc.writes ||
					strings.Count(r.stderr, findingText) != tc.findings ||
					!strings.Contains(r.stdout+r.stderr, tc.says) || tc.writes && r.stdout != plain.stdout {
					t.Errorf("%q with %+v: written=%t, %+v", tc.flags, tc.found, g.hasWritten(t), r)
				}
				for line := range strings.Lines(r.stderr) {
					if strings.Contains(line, findingText) && !strings.HasPrefix(line, "turnout: ") {
						t.Errorf("%q: the finding %q does not look like a warning", tc.flags, line)
					}
				}
			}
		})
	}
}

func TestChangesAtOlderGateway(t *testing.T) {
	t.Parallel()
	for _, v := range changeVerbs {
		if strings.HasPrefix(v.line, "apply") { // it came with both parameters
			continue
		}
		g := newAssessingGateway(t, nil, "dry_run", "force")
		r := run(t, nil, "", v.args(t, g, "--dry-run")...)
		if r.code != exitError || g.hasWritten(t) || !strings.Contains(r.stderr, "too old for a dry run") {
			t.Errorf("%s --dry-run: %+v", v.line, r)
		}
		if strings.HasPrefix(v.line, "device import") { // it has no --force
			continue
		}
		if r := run(t, nil, "", v.args(t, g, "--force")...); r.code != exitOK || !g.hasWritten(t) {
			t.Errorf("%s --force: %+v", v.line, r)
		} else if strings.Contains(v.data, "pump-1") && !strings.Contains(g.writes[0], "pump-1") {
			t.Errorf("%s --force sent %q", v.line, g.writes[0])
		}
	}
	// A dry run without an assessment proves nothing.
	move := changeVerb{line: "move start --from west --to east"}
	r := run(t, nil, "", move.args(t, newAssessingGateway(t, nil), "--dry-run")...)
	if r.code != exitOK || strings.Contains(r.stdout+r.stderr, "lost") {
		t.Errorf("%+v", r)
	}
}

// Scripts verify backups with a restore that lacks --yes.
func TestVerifyingBackupSucceedsDespiteFindings(t *testing.T) {
	g := newAssessingGateway(t, blocking)
	r := run(t, nil, "", changeVerb{line: "snapshot restore FILE"}.args(t, g, "")...)
	if r.code != exitOK || g.hasWritten(t) || !strings.Contains(r.stderr, errWouldBlock.Error()) {
		t.Errorf("%+v", r)
	}
}

func TestRestoreShowsFindingsThatAroseAfterItsDryRun(t *testing.T) {
	g := newAssessingGateway(t, harmless)
	g.later = []*client.Assessment{lossy}
	restore := func(flags string) result {
		return run(t, nil, "", changeVerb{line: "snapshot restore FILE"}.args(t, g, flags)...)
	}
	if r := restore(""); !strings.Contains(r.stdout, "with --yes --accept none on the leader") {
		t.Fatalf("%+v", r)
	}
	r := restore("--yes --force --accept none")
	if r.code == exitOK || g.hasWritten(t) || !strings.Contains(r.stderr, findingText) {
		t.Fatalf("with --accept: %+v", r)
	}
	if r = restore("--yes --force"); r.code != exitOK || !strings.Contains(r.stderr, findingText) {
		t.Fatalf("without it: %+v", r)
	}
}
