package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
)

// printAssessment prints what changes place to w, and the findings to standard error. An older gateway sends no
// assessment, which does not mean that nothing is lost.
func (a *app) printAssessment(w io.Writer, k *changeFlags, found *client.Assessment) {
	if found == nil {
		return
	}
	for _, r := range found.Relocations {
		if r.From == r.To {
			fmt.Fprintf(w, "%s would go to another node of %s\n", counted(r.Devices, "device"), cell(r.From))
		} else {
			fmt.Fprintf(w, "%s would go from %s to %s\n", counted(r.Devices, "device"), cell(r.From), cell(r.To))
		}
	}
	a.printFindings(k, found)
	if n := len(found.Findings); n == 0 {
		fmt.Fprintln(w, "no messages or sessions would be lost")
	} else if w != a.stderr && !isTerminal(unguarded(w)) { // a reader of this output alone must not miss them
		fmt.Fprintln(w, counted(n, "finding"), "on standard error")
	}
}

// printFindings prints each finding once, as a warning. found may be nil.
func (a *app) printFindings(k *changeFlags, found *client.Assessment) {
	if found == nil {
		return
	}
	if k.shown == nil {
		k.shown = map[string]bool{}
	}
	for _, f := range found.Findings {
		label := f.Severity
		if f.Blocks && !k.force {
			label += ", needs --force"
		}
		text := describeFinding(f)
		if !k.shown[label+text] {
			k.shown[label+text] = true
			fmt.Fprintf(a.stderr, "turnout: %s: %s: %s%s\n", a.running, oneLine(label), text, describeRemedy(a.stderr, f))
		}
	}
}

// describeFinding returns the message of a finding, with its examples unless the message names them.
func describeFinding(f client.Finding) string {
	text := f.Message
	if len(f.Examples) > 0 && !strings.Contains(text, fmt.Sprintf("(%.64q", f.Examples[0])) {
		examples := cells(f.Examples)
		if f.Count > len(f.Examples) {
			examples += ", ..."
		}
		text += " (" + examples + ")"
	}
	return oneLine(text)
}

// describeRemedy returns what follows a finding: a line of its own for people, the rest of the line for logs.
func describeRemedy(w io.Writer, f client.Finding) string {
	switch {
	case f.Remedy == "":
		return ""
	case isTerminal(unguarded(w)):
		return "\n    remedy: " + oneLine(f.Remedy)
	}
	return "; " + oneLine(f.Remedy)
}
