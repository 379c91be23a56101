package deploy

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

var fencedBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// manualExample is an sh block of the manual, with the output that the page shows for it.
type manualExample struct{ commands, shown string }

// manualExamples returns the sh blocks of a page. A text block belongs to the sh block before it, unless a block of
// another kind stands between them.
func manualExamples(page string) []manualExample {
	var examples []manualExample
	afterCommands := false
	for _, m := range fencedBlock.FindAllStringSubmatch(page, -1) {
		switch {
		case m[1] == "sh":
			examples, afterCommands = append(examples, manualExample{commands: m[2]}), true
		case m[1] == "text" && afterCommands:
			examples[len(examples)-1].shown += m[2]
		default:
			afterCommands = false
		}
	}
	return examples
}

// missingLine returns the first shown line that the output lacks, or "". Shown lines must match whole lines, in order.
// Three dots stand for any text, and runs of spaces count as one.
func (e manualExample) missingLine(output string) string {
	squeeze := func(line string) string { return strings.Join(strings.Fields(line), " ") }
	dots := regexp.MustCompile(` ?(\\\.){3} ?`)
	rest := strings.Split(output, "\n")
	for line := range strings.Lines(e.shown) {
		if line = squeeze(line); line == "" || line == "..." {
			continue
		}
		pattern := regexp.MustCompile("^" + dots.ReplaceAllString(regexp.QuoteMeta(line), ".*") + "$")
		i := slices.IndexFunc(rest, func(got string) bool { return pattern.MatchString(squeeze(got)) })
		if i < 0 {
			return line
		}
		rest = rest[i+1:]
	}
	return ""
}

func TestShownOutput(t *testing.T) {
	const output = "NAME   STATE\nw1     up (3 s)\nw2     down\n"
	for shown, want := range map[string]string{
		"NAME STATE\n...\nw2 down\n": "",
		"w1 up (... s)\n... down\n":  "",
		"w2 down ...\n":              "",
		"w1 up\n":                    "w1 up",
		"w2 down\nNAME STATE\n":      "NAME STATE",
		"w2 down\nw2 down\n":         "w2 down",
	} {
		page := "```sh\nlist\n```\nIt prints:\n```text\n" + shown + "```\n```\nnot run\n```\n```text\nignored\n```\n"
		if got := manualExamples(page)[0].missingLine(output); got != want {
			t.Errorf("%q: missing %q, want %q", shown, got, want)
		}
	}
}
