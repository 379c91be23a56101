package devicelist

import (
	"bufio"
	"bytes"
	"errors"
	"regexp"
	"strings"
	"unicode"
)

// decoration reports whether a row belongs to the look of a table, as databases print it and Markdown has it: the line below the header, the number of
// rows below the last one, or the mark around text that was copied out of a chat or a document.
func decoration(cells []string) bool {
	if strings.Trim(strings.Join(cells, ""), "-+=:| ") == "" && strings.Contains(strings.Join(cells, ","), "---") {
		return true
	}
	for _, c := range cells[1:] {
		if clean(c) != "" {
			return false
		}
	}
	return strings.HasPrefix(cells[0], "```") || rowCount.MatchString(strings.TrimSpace(cells[0]))
}

var rowCount = regexp.MustCompile(`^\([0-9]+ \pL+\)$`)

// quotedMark begins the cells that were in quotes, which encoding/csv does not report. It is not valid in any text.
const quotedMark = "\xff\x00\xfe"

// formulas quotes cells such as ="000417" as CSV wants them: "=""000417""". People and many programs write them without, and spreadsheets take both.
// It also puts quotedMark into quoted cells, and removes the spaces before their opening quote.
type formulas struct {
	from      *bufio.Reader
	separator []byte
	line      []byte // the rest of it
	quoted    bool   // the line begins within a quoted cell
	err       error  // behind the line
}

// Read implements io.Reader.
func (f *formulas) Read(p []byte) (int, error) {
	if len(f.line) == 0 {
		if f.err != nil {
			return 0, f.err
		}
		if f.line, f.err = f.from.ReadSlice('\n'); errors.Is(f.err, bufio.ErrBufferFull) {
			f.err = nil // the budget of a record ends it
		}
		if bytes.IndexByte(f.line, '"') >= 0 {
			f.line = f.quote(f.line)
		}
	}
	n := copy(p, f.line)
	f.line = f.line[n:]
	if len(f.line) == 0 && n == 0 {
		return 0, f.err
	}
	return n, nil
}

// quote follows the cells of a line, and changes those that begin with =" and end with the next quotation mark.
func (f *formulas) quote(line []byte) []byte {
	var out []byte
	for rest := line; len(rest) > 0; {
		begin := rest
		if !f.quoted {
			rest = f.trim(rest)
			if text, ok := bytes.CutPrefix(rest, []byte(`="`)); ok {
				if end := bytes.IndexByte(text, '"'); end > 0 && f.ends(text[end+1:]) {
					out = append(append(append(out, `"=""`...), text[:end]...), `"""`...)
					rest = f.trim(text[end+1:])
					begin = rest
				}
			} else if rest[0] == '"' {
				f.quoted, rest = true, rest[1:]
				out, begin = append(out, `"`+quotedMark...), rest
			}
		}
		for f.quoted { // up to the mark that is not doubled
			end := bytes.IndexByte(rest, '"')
			if end < 0 {
				return append(out, begin...)
			}
			if rest = rest[end+1:]; len(rest) > 0 && rest[0] == '"' {
				rest = rest[1:]
			} else {
				f.quoted = false
			}
		}
		if end := bytes.Index(rest, f.separator); end >= 0 {
			rest = rest[end+len(f.separator):]
		} else {
			rest = nil
		}
		out = append(out, begin[:len(begin)-len(rest)]...)
	}
	return out
}

// trim takes away the spaces in front of a cell.
func (f *formulas) trim(cell []byte) []byte {
	if f.separator[0] == '\t' {
		return cell
	}
	if trimmed := bytes.TrimLeftFunc(cell, func(r rune) bool { return r != '\n' && unicode.IsSpace(r) }); len(trimmed) > 0 {
		return trimmed
	}
	return cell
}

// ends reports whether a cell ends before rest.
func (f *formulas) ends(rest []byte) bool {
	rest = f.trim(rest)
	return len(rest) == 0 || bytes.HasPrefix(rest, f.separator) || rest[0] == '\n'
}
