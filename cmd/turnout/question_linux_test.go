package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// runOnTerminal runs a command line on a pseudo-terminal on which somebody has typed, and returns what it shows.
func runOnTerminal(t *testing.T, typed string, args []string) (code int, shown string) {
	t.Helper()
	keyboard, terminal := openPseudoTerminal(t)
	if _, err := io.WriteString(keyboard, typed); err != nil {
		t.Fatal(err)
	}
	screen := make(chan []byte)
	go func() {
		text, _ := io.ReadAll(keyboard) // ends with EIO
		screen <- text
	}()
	a := &app{stdin: terminal, stdout: terminal, stderr: terminal}
	a.signals = func() (<-chan os.Signal, func()) { return nil, func() {} }
	code = a.main(t.Context(), args)
	_ = terminal.Close()
	return code, string(<-screen)
}

const endOfInput = "\x04"

func TestChangesOnTerminal(t *testing.T) {
	t.Parallel()
	for _, v := range changeVerbs {
		if v.line == restoreLine {
			continue
		}
		t.Run(v.line, func(t *testing.T) {
			for _, tc := range []struct {
				flags, typed string
				found        *client.Assessment
				unknown      []string
				questions    int
				writes       bool
			}{
				{"", "n\n", harmless, nil, 0, true},
				{"", "y\nn\n", lossy, nil, 1, true},
				{"", "\n", lossy, nil, 1, false},
				{"--yes", "n\n", lossy, nil, 0, true},
				{"", "y\n", blocking, nil, 0, false},
				{"--force", "y\n", blocking, nil, 1, true},
				{"", "n\n", nil, []string{"dry_run", "force"}, 0, true},
			} {
				if tc.found.Blocks() && v.unblocked || tc.unknown != nil && strings.HasPrefix(v.line, "apply") {
					continue
				}
				g := newAssessingGateway(t, tc.found, tc.unknown...)
				code, shown := runOnTerminal(t, tc.typed, v.args(t, g, tc.flags))
				findings := 0
				if tc.found == lossy || tc.found == blocking {
					findings = 1
				}
				before, _, _ := strings.Cut(shown, "[y/N]")
				if g.hasWritten(t) != tc.writes || (code == exitOK) != tc.writes ||
					strings.Count(shown, "[y/N]") != tc.questions ||
					strings.Count(shown, findingText) != findings || strings.Count(before, findingText) != findings {
					t.Errorf("%+v: exit code %d, written=%t\n%s", tc, code, g.hasWritten(t), shown)
				}
			}
		})
	}
}

func TestOnlyYesIsConsent(t *testing.T) {
	for _, tc := range []struct {
		flags, typed string
		found        *client.Assessment
		writes       bool
	}{
		{"", " YES\n", lossy, true},
		{"", "yesterday\n", lossy, false},
		{"", endOfInput, lossy, false},
		{"", "y" + endOfInput + endOfInput, lossy, false},
		{"--force", "no\n", blocking, false},
		{"--yes", "y\n", blocking, false},
	} {
		g := newAssessingGateway(t, tc.found)
		code, shown := runOnTerminal(t, tc.typed, changeVerb{line: "cluster remove west"}.args(t, g, tc.flags))
		if g.hasWritten(t) != tc.writes || (code == exitOK) != tc.writes {
			t.Errorf("%+v: exit code %d\n%s", tc, code, shown)
		}
	}
}

func TestFindingsThatAriseDuringTheQuestion(t *testing.T) {
	sessions := func(devices int, cluster string) client.Finding {
		return client.Finding{
			Kind: "sessions_abandoned", Severity: client.SeverityLoss, Blocks: true, Count: devices, Unit: "device",
			Message:  fmt.Sprintf("the sessions of %d devices wait in cluster %s", devices, cluster),
			Examples: []string{fmt.Sprint("pump-", devices)},
		}
	}
	queue := func(name string) client.Finding {
		return client.Finding{
			Kind: "application_queue", Severity: client.SeverityLoss, Blocks: true, Count: 1, Unit: "application",
			Message: fmt.Sprintf("messages for 1 application (%q) may wait", name), Examples: []string{name},
		}
	}
	varying := func(n int) []client.Finding {
		return []client.Finding{
			{Kind: "channel_untested", Message: fmt.Sprintf("could not be tested: read tcp 127.0.0.1:%d", n)},
			{Kind: "group_topics", Message: fmt.Sprintf(`will miss messages on topics such as "all/%d", because`, n)},
		}
	}
	type runs = [][]client.Finding
	for name, tc := range map[string]struct {
		runs   runs
		typed  string // one line for each question
		writes bool
	}{
		"another kind":        {runs{{sessions(2, "w1")}, {sessions(2, "w1"), queue("a")}}, "y\nn\n", false},
		"another place":       {runs{{sessions(2, "w1")}, {sessions(2, "w2")}}, "y\nn\n", false},
		"another application": {runs{{queue("a")}, {queue("b")}}, "y\nn\n", false},
		"one more of a few":   {runs{{sessions(2, "w1")}, {sessions(3, "w1")}}, "y\ny\n", true},
		"many more":           {runs{{sessions(100, "w1")}, {sessions(111, "w1")}, {sessions(115, "w1")}}, "y\ny\n", true},
		"drift":               {runs{{sessions(100, "w1")}, {sessions(110, "w1")}}, "y\n", true},
		"fewer":               {runs{{sessions(9, "w1"), queue("a")}, {sessions(2, "w1")}}, "y\n", true},
		"other details":       {runs{varying(1), varying(2)}, "y\n", true},
		"back and forth":      {runs{{queue("a")}, {queue("b")}, {queue("a")}}, "y\ny\n", true},
	} {
		g := newAssessingGateway(t, &client.Assessment{Findings: tc.runs[0]})
		for _, findings := range tc.runs[1:] {
			g.later = append(g.later, &client.Assessment{Findings: findings})
		}
		_, shown := runOnTerminal(t, tc.typed+endOfInput, changeVerb{line: "cluster remove west"}.args(t, g, "--force"))
		questions := strings.Split(shown, "[y/N]")
		if g.hasWritten(t) != tc.writes || len(questions)-1 != strings.Count(tc.typed, "\n") ||
			len(questions) > 2 && !strings.Contains(questions[1], tc.runs[1][len(tc.runs[1])-1].Message) {
			t.Errorf("%s: written=%t\n%s", name, g.hasWritten(t), shown)
		}
	}
}

func TestNoQuestionIfTerminalHasTheData(t *testing.T) {
	for _, v := range changeVerbs {
		if v.data == "" || v.line == restoreLine {
			continue
		}
		v.line = strings.Replace(v.line, "FILE", "-", 1)
		g := newAssessingGateway(t, lossy)
		code, shown := runOnTerminal(t, v.data+endOfInput+"n\n", v.args(t, g, ""))
		if code != exitOK || !g.hasWritten(t) || strings.Contains(shown, "[y/N]") ||
			!strings.Contains(shown, findingText) {
			t.Errorf("%s: exit code %d\n%s", v.line, code, shown)
		}
	}
}
