package main

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"
	"golang.org/x/sys/unix"
)

// columnGap is the space between two columns.
const columnGap = 2

// wideEnough is the width to which a column is cut before another one is left out. Shorter keys would often look the same.
const wideEnough = 40

// table prints rows in columns, page by page. The first page sets the widths; later ones only widen columns. If the output is a terminal, it never
// prints a line that is longer than the terminal is wide.
type table struct {
	out      io.Writer
	header   []string // nil after it was printed
	names    []string // the header
	widths   []int
	expend   []string // columns that a narrow terminal can do without, the least important first
	terminal int      // columns of the terminal, 0 for no limit
	hidden   []string
	cut      bool  // a value was too long
	shown    []int // width of each column that is printed, -1 for a hidden one
}

// newTable begins a table. expendable are columns that a narrow terminal can do without, the least important first.
func (a *app) newTable(header []string, expendable ...string) *table {
	t := &table{out: a.stdout, header: header, names: header, widths: make([]int, len(header)), expend: expendable, terminal: a.columns}
	if t.terminal == 0 {
		t.terminal = terminalColumns(a.stdout)
	}
	for i, name := range header {
		t.widths[i] = displayWidth(name)
	}
	return t
}

// terminalColumns returns the width of the terminal that w is, 0 if it is none.
func terminalColumns(w io.Writer) int {
	f, ok := unguarded(w).(*os.File)
	if !ok {
		return 0
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
}

// characters measures text as terminals show it: an ideograph takes two columns, a combining mark none.
var characters = &runewidth.Condition{StrictEmojiNeutral: true}

func displayWidth(s string) int { return characters.StringWidth(s) }

// print prints a page of rows. Cells are made safe for a terminal here and nowhere else.
func (t *table) print(rows [][]string) error {
	safe := make([][]string, 0, len(rows)+1)
	if t.header != nil {
		safe = append(safe, t.header)
		t.header = nil
	}
	grown := t.shown == nil
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, c := range row {
			cells[i] = cell(c)
			if w := displayWidth(cells[i]); w > t.widths[i] {
				t.widths[i], grown = w, true
			}
		}
		safe = append(safe, cells)
	}
	if grown {
		t.fit()
	}
	var b strings.Builder
	for _, row := range safe {
		t.line(&b, row)
	}
	_, err := io.WriteString(t.out, b.String())
	return err
}

// line writes one row. Nothing follows the last cell, not even spaces.
func (t *table) line(b *strings.Builder, row []string) {
	pad := 0
	for i, c := range row {
		if t.shown[i] < 0 {
			continue
		}
		for range pad {
			b.WriteByte(' ')
		}
		width := displayWidth(c)
		if width > t.shown[i] {
			t.cut = true
			c = characters.Truncate(c, t.shown[i], "…")
			width = displayWidth(c)
		}
		b.WriteString(c)
		pad = t.shown[i] - width + columnGap
	}
	b.WriteByte('\n')
}

// fit decides how wide each column is printed.
func (t *table) fit() {
	if t.terminal == 0 {
		t.shown = t.widths
		return
	}
	previous := t.shown
	t.shown = slices.Clone(t.widths)
	for i := range previous { // what the header does not show stays hidden
		if previous[i] < 0 {
			t.shown[i] = -1
		}
	}
	t.shrink(wideEnough)
	for _, name := range t.expend {
		if t.total() <= t.terminal || previous != nil {
			break
		}
		t.hidden = append(t.hidden, name)
		at := slices.Index(t.names, name)
		for i := range t.shown {
			if t.shown[i] >= 0 {
				t.shown[i] = t.widths[i]
			}
		}
		t.shown[at] = -1
		t.shrink(wideEnough)
	}
	t.shrink(1)
}

// total is the length of the longest line.
func (t *table) total() int {
	sum := -columnGap
	for _, w := range t.shown {
		if w >= 0 {
			sum += w + columnGap
		}
	}
	return sum
}

// shrink takes space from the widest column until the table fits or no column is wider than least.
func (t *table) shrink(least int) {
	for t.total() > t.terminal {
		widest := 0
		for i, w := range t.shown {
			if w > t.shown[widest] {
				widest = i
			}
		}
		if t.shown[widest] <= least {
			return
		}
		t.shown[widest]--
	}
}

// note says what the terminal has no room for.
func (t *table) note() string {
	const remedy = "; use a wider terminal or --output json"
	switch {
	case len(t.hidden) > 0:
		return "no room for " + strings.Join(t.hidden, ", ") + remedy
	case t.cut:
		return "long values are cut" + remedy
	}
	return ""
}

// printTable prints one page that is all. verb is the command that the note about hidden columns names.
func (a *app) printTable(verb string, header []string, rows [][]string, expendable ...string) error {
	t := a.newTable(header, expendable...)
	err := t.print(rows)
	a.noteHidden(verb, t)
	return err
}

func (a *app) noteHidden(verb string, t *table) {
	if text := t.note(); text != "" {
		fmt.Fprintf(a.stderr, "turnout: %s: %s\n", verb, text)
	}
}
