package devicelist

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// printout is the text output of a command that lists devices.
type printout struct {
	command string
	title   string         // what the command calls the key
	device  *regexp.Regexp // a line with a key, which is the first group
	detail  *regexp.Regexp // a line without one
}

var printouts = []printout{
	{
		"aws iot list-things", "thingName",
		// A spreadsheet may have replaced the tabs and added quotes. Thing names contain none of these.
		regexp.MustCompile(`^"?THINGS[\s",;]+arn:\S*?:thing/([^\s",;]+)[\s",;]`),
		regexp.MustCompile(`^("?ATTRIBUTES[\s",;]|[\s",;]*$)`),
	},
	{
		"emqx ctl clients list", "clientid",
		regexp.MustCompile(`^Client\((.+?), username=.*\)$`), regexp.MustCompile(`^$`),
	},
}

var (
	// ruler is the line below the header of a table with aligned columns, as az --output table prints it.
	ruler  = regexp.MustCompile(`^-{2,}( +-{2,})+ *$`)
	dashes = regexp.MustCompile(`-+`)
)

// lineSplitter returns the cells of a printed line, or what is wrong with it.
type lineSplitter func(text string) (cells []string, wrong string)

// openPrinted recognizes what command lines print for people.
func (l *List) openPrinted(top tableTop) (recognized bool, err error) {
	for _, p := range printouts {
		// Any line counts, so that a prompt or a title above the devices is reported as the problem.
		if slices.ContainsFunc(top.lines, p.isDevice) {
			return true, l.adoptPrinted([]string{p.title}, 0, p.splitLine)
		}
	}
	for i := 1; i < len(top.lines); i++ {
		if ruler.MatchString(top.lines[i]) {
			split := splitAligned(dashes.FindAllStringIndex(top.lines[i], -1))
			if titles, wrong := split(top.lines[i-1]); wrong == "" {
				return true, l.adoptPrinted(titles, i, split)
			}
		}
	}
	return false, nil
}

func (p printout) isDevice(text string) bool { return p.device.MatchString(strings.TrimSpace(text)) }

func (p printout) splitLine(text string) (cells []string, wrong string) {
	text = strings.TrimSpace(text)
	if m := p.device.FindStringSubmatch(text); m != nil {
		return []string{quotedMark + m[1]}, ""
	}
	if p.detail.MatchString(text) {
		return nil, ""
	}
	return nil, "the line is not a device as " + p.command + " prints it"
}

// splitAligned cuts lines where the columns of a ruler begin.
func splitAligned(columns [][]int) lineSplitter {
	return func(text string) ([]string, string) {
		rest, cells := []rune(text), make([]string, len(columns))
		for i := len(columns) - 1; i >= 0; i-- {
			start := columns[i][0]
			if start > len(rest) {
				continue
			}
			cells[i] = strings.TrimSpace(string(rest[start:]))
			if start > 0 && rest[start-1] != ' ' || cells[i] == "" && i == 0 && strings.TrimSpace(text) != "" {
				return nil, "the row is not aligned with the header; export the list as JSON or CSV"
			}
			rest = rest[:start]
		}
		return cells, ""
	}
}

// adoptPrinted reads the lines below the header with split.
func (l *List) adoptPrinted(titles []string, headerLine int, split lineSplitter) error {
	keyAt := l.options.pickColumn(titles)
	if keyAt < 0 {
		return l.options.explainColumns(titles)
	}
	l.Form.Format, l.Form.Header, l.separated = Printed, headerLine, true
	l.readRows = func(in *bufio.Reader, yield func(Row, error) bool) {
		for line, last := 1, false; !last; line++ {
			text, err := readLine(in)
			if last = errors.Is(err, io.EOF); err != nil && !last {
				yield(Row{}, fmt.Errorf("line %d: %w", line, err))
				return
			}
			row := Row{Line: line}
			if cells, wrong := split(text); wrong != "" {
				row.problem("", "", wrong)
			} else {
				row = l.parseRecord(cells, line)
			}
			if line > headerLine && !yield(row, nil) {
				return
			}
		}
	}
	h := newHeader(titles, keyAt)
	h.line = headerLine
	return l.adoptHeader(h)
}
