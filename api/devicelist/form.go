package devicelist

import (
	"bufio"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Form is how a list is written.
type Form struct {
	Format    string // one of the formats below
	Encoding  string // as browsers name it, such as "utf-8" or "windows-1252"
	Separator rune   // of CSV
	Header    int    // line of the header, for tables
	Sheet     string // of a workbook
}

// Formats.
const (
	CSV     = "csv"
	NDJSON  = "ndjson"
	JSON    = "json" // an array, also in an envelope, or the objects of another system
	XLSX    = "xlsx"
	Printed = "printed" // the text output of a command
)

// String is for people.
func (f Form) String() string {
	switch {
	case f.Format == NDJSON || f.Format == JSON:
		return strings.ToUpper(f.Format) + ", " + f.Encoding
	case f.Format == XLSX:
		return "a workbook, sheet " + quote(f.Sheet)
	case f.Format == Printed:
		return "the output of a command, " + f.Encoding
	case f.Header == 0:
		return fmt.Sprintf("CSV, %s, separated by %s, without a header", f.Encoding, separatorName(f.Separator))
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
