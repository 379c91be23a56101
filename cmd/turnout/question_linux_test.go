package main

import (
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
