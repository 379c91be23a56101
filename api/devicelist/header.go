package devicelist

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// tableTop is the beginning of a table, where its header is.
type tableTop struct {
	lines      []string
	separators []rune // that are possible
	err        error  // that ended the lines early
}

// readTop reads the lines that may be a header. given is the separator if the caller knows it, else 0.
func readTop(in *bufio.Reader, given rune) tableTop {
	top := tableTop{separators: separators}
	for len(top.lines) < maxTitle {
		text, err := readLine(in)
		if err != nil && !errors.Is(err, io.EOF) {
			top.err = fmt.Errorf("line %d: %w", len(top.lines)+1, err)
			break
		}
		if m := separatorLine.FindStringSubmatch(text); m != nil && given == 0 {
			if _, below := top.findHeader(pickNamed("key")); !below {
				given, _ = utf8.DecodeRuneInString(m[1])
			}
		}
		if top.lines = append(top.lines, text); err != nil {
			break
		}
	}
	if given != 0 {
		top.separators = []rune{given}
	}
	return top
}

// findHeader returns the first line in which some separator gives a key column.
func (t tableTop) findHeader(pick columnPicker) (header, bool) {
	for i, text := range t.lines {
		for _, separator := range t.separators {
			cells := splitLine(text, separator)
			if keyAt := pick(cells); keyAt >= 0 {
				h := newHeader(cells, keyAt)
				h.line, h.separator = i+1, separator
				return h, true
			}
		}
	}
	return header{}, false
}

// firstLine returns the first line that is not empty.
func (t tableTop) firstLine() string {
	for _, text := range t.lines {
		if strings.TrimSpace(text) != "" {
			return text
		}
	}
	return ""
}

func splitLine(text string, separator rune) []string {
	in := csv.NewReader(strings.NewReader(text))
	in.Comma, in.TrimLeadingSpace, in.LazyQuotes = separator, separator != '\t', true
	cells, _ := in.Read() // a line that is no record has no cells
	return cells
}

// openTable finds the header of a list that is not JSON.
func (l *List) openTable(text *bufio.Reader) error {
	o := &l.options
	top := readTop(text, o.Separator)
	l.Form.Format, l.readRows = CSV, l.records
	if number, err := strconv.Atoi(o.KeyColumn); err == nil || o.KeyColumn == EveryColumn {
		return l.openHeadless(top, number)
	}
	for _, pick := range o.listPickers() {
		if h, ok := top.findHeader(pick); ok {
			l.Form.Separator, l.Form.Header = h.separator, h.line
			return l.adoptHeader(h)
		}
	}
	if printed, err := l.openPrinted(top); printed {
		return err
	}
	first := strings.TrimSpace(top.firstLine())
	switch {
	case top.err != nil:
		return top.err
	case first == "":
		return errors.New("the list is empty")
	case o.KeysOnly && o.KeyColumn == "" && !strings.ContainsAny(first, string(separators)):
		l.header, l.Form.Separator = newHeader([]string{""}, 0), ','
		return l.checkFirstKey(o.HasRecord)
	}
	if h, ok := top.findHeader(func(titles []string) int { return len(findCandidates(titles)) - 1 }); ok {
		return o.explainColumns(h.original)
	}
	if o.KeyColumn != "" {
		return fmt.Errorf("no row names a column %s; the file begins with %s", quote(o.KeyColumn), quote(first))
	}
	return fmt.Errorf("no row names a column key; %s, by its number if the list has no header, "+
		"or as %s if every value is a key; the file begins with %s", askForColumn, EveryColumn, quote(first))
}

// openHeadless prepares a table without a header. number counts the key column from 1.
func (l *List) openHeadless(top tableTop, number int) error {
	first := top.firstLine()
	found := slices.DeleteFunc(slices.Clone(top.separators), func(r rune) bool { return len(splitLine(first, r)) < 2 })
	if len(found) > 1 {
		return fmt.Errorf("the first row has %s and %s; name the separator", separatorName(found[0]), separatorName(found[1]))
	}
	l.Form.Separator = append(found, top.separators...)[0]
	cells := splitLine(first, l.Form.Separator)
	if l.options.KeyColumn == EveryColumn {
		cells, number = []string{""}, 1
	}
	if number < 1 || number > len(cells) {
		return errors.Join(top.err, fmt.Errorf("there is no column %d: the first row has %d", number, len(cells)))
	}
	titles := make([]string, len(cells))
	for i := range titles {
		titles[i] = "column " + strconv.Itoa(i+1)
	}
	h := newHeader(titles, number-1)
	h.separator = l.Form.Separator
	if err := l.adoptHeader(h); err != nil {
		return err
	}
	if slices.ContainsFunc(l.sampleKeys(), isHeading) {
		return errors.New("the list seems to have a header; give the name of the key column, not its position")
	}
	return l.checkFirstKey(l.options.HasRecord)
}
