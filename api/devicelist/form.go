package devicelist

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Form is how a list is written.
type Form struct {
	Format    string // "csv" or "ndjson"
	Encoding  string // as browsers name it, such as "utf-8" or "windows-1252"
	Separator rune   // of CSV
	Header    int    // line of the header, for CSV
}

// Formats.
const (
	CSV    = "csv"
	NDJSON = "ndjson"
)

// String is for people.
func (f Form) String() string {
	if f.Format == NDJSON {
		return "NDJSON, " + f.Encoding
	}
	return fmt.Sprintf("CSV, %s, separated by %s, header in line %d", f.Encoding, separatorName(f.Separator), f.Header)
}

// Documented reports whether the form is the one that the manual shows, so that there is nothing to tell.
func (f Form) Documented() bool {
	return f.Encoding == utf8Encoding.name && (f.Format == NDJSON || f.Separator == ',' && f.Header <= 1)
}

func separatorName(r rune) string {
	switch r {
	case ',':
		return "commas"
	case ';':
		return "semicolons"
	case '\t':
		return "tabs"
	}
	return quote(string(r))
}

// Columns are those that a CSV list may have, in any order. Only the first is needed.
var Columns = []string{"key", "cluster", "pin", "pin_strict", "blocked"}

// maxTitle is how many lines may stand above the header.
const maxTitle = 50

var separators = []rune{',', ';', '\t', '|'}

// separatorLine is how a spreadsheet is told the separator.
var separatorLine = regexp.MustCompile(`(?i)^"?sep=(.)"?[,;\t|]*$`)

// header is the first row of a table.
type header struct {
	line      int
	separator rune
	names     []string // one of Columns, or "" for a column that is not
	original  []string
}

// keyColumn returns the index of the column with the device keys.
func (h header) keyColumn() int { return slices.Index(h.names, "key") }

// findHeader reads up to the row that has a column named key. given is the separator if the caller knows it, else 0.
func findHeader(in *bufio.Reader, given rune) (header, error) {
	var first string
	for line := 1; line <= maxTitle; line++ {
		text, err := readLine(in)
		if err != nil && !errors.Is(err, io.EOF) {
			return header{}, fmt.Errorf("line %d: %w", line, err)
		}
		if m := separatorLine.FindStringSubmatch(text); m != nil && given == 0 {
			given, _ = utf8.DecodeRuneInString(m[1])
		} else if h, ok := headerIn(text, given); ok {
			h.line = line
			return h, nil
		}
		if first == "" {
			first = strings.TrimSpace(text)
		}
		if errors.Is(err, io.EOF) {
			break
		}
	}
	if first == "" {
		return header{}, errors.New("the list is empty")
	}
	return header{}, noHeader(first)
}

// noHeader is the error of a table without a header. It holds the first row.
type noHeader string

func (h noHeader) Error() string {
	return fmt.Sprintf("no row names a column key; rename the column that has the device keys to key; the other columns of a device list are %s; the file begins with %s", strings.Join(Columns[1:], ", "), quote(string(h)))
}

// headerIn splits a line by each separator until one gives a column named key.
func headerIn(text string, given rune) (header, bool) {
	try := separators
	if given != 0 {
		try = []rune{given}
	}
	for _, separator := range try {
		in := csv.NewReader(strings.NewReader(text))
		in.Comma, in.TrimLeadingSpace, in.LazyQuotes = separator, separator != '\t', true
		cells, err := in.Read()
		if err != nil {
			continue
		}
		h := header{separator: separator, original: cells}
		for _, c := range cells {
			h.names = append(h.names, columnOf(c))
		}
		if slices.Contains(h.names, "key") {
			return h, true
		}
	}
	return header{}, false
}

// columnOf returns which column a cell of the header names: in any letter case, with spaces or hyphens in place of the underscore.
func columnOf(cell string) string {
	plain := plainName(cell)
	for _, c := range Columns {
		if plain == strings.ReplaceAll(c, "_", "") {
			return c
		}
	}
	return ""
}

// readLine returns a line without its end. A line that is longer than any header is an error.
func readLine(in *bufio.Reader) (string, error) {
	text, err := in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return "", fmt.Errorf("the line has more than %d bytes", in.Size())
	}
	return strings.TrimRight(string(text), "\r\n"), err
}
