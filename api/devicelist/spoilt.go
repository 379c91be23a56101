package devicelist

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// formula is how a spreadsheet is made to keep text as it is. ok is false for other cells.
func formula(cell string) (text string, ok bool) {
	inner, ok := strings.CutPrefix(cell, `="`)
	if !ok || !strings.HasSuffix(inner, `"`) {
		return "", false
	}
	return strings.ReplaceAll(inner[:len(inner)-1], `""`, `"`), true
}

// oddSpaces are those that programs put in place of ordinary ones to keep words in one line.
var oddSpaces = strings.NewReplacer("\u00a0", " ", "\u2007", " ", "\u202f", " ")

// Ordinary writes text as a keyboard does: with ordinary spaces, and with each accent in its letter. macOS may save them apart, which looks the same and
// is another device key.
func Ordinary(text string) string {
	if ascii([]byte(text)) {
		return text
	}
	return norm.NFC.String(oddSpaces.Replace(text))
}

// invisible reports characters that take no room, and that text copied from a web page or a chat may have. Joiners are left out: some languages need them.
func invisible(r rune) bool {
	return r == '\u00ad' || r == '\u200b' || r == '\u200e' || r == '\u200f' || r >= '\u202a' && r <= '\u202e' || r == '\u2060' || r >= '\u2066' && r <= '\u2069' || r == '\ufeff'
}

var (
	// shortened is a long number as a spreadsheet or a program shows and then saves it: 8.96529E+19.
	shortened = regexp.MustCompile(`^[+-]?[0-9]([.,][0-9]+)?(E[+-]|e\+)[0-9]{2,3}$`)
	// scientific is the same with a short exponent, or one without a sign: 1.234E8.
	scientific = regexp.MustCompile(`^[0-9]([.,][0-9]+E[+-]?[0-9]{1,3}|E\+[0-9])$`)
	// uncalculated is the text of a formula that begins with a cell, a function or text: =A2, =LEFT(A2,6).
	uncalculated = regexp.MustCompile(`^=(\$?[A-Z]{1,3}\$?[0-9]+($|[^0-9A-Za-z])|[A-Za-z.]+\(|")`)
	// decimal is a number that a program has read as one with a fraction: 867530012345678.0.
	decimal = regexp.MustCompile(`^[0-9]{3,}\.0$`)
	// nothing is how databases and programs write an empty value.
	nothing = regexp.MustCompile(`^((?i:null|none|nan|undefined|n/a)|\\N)$`)
)

// spoilt says what an earlier program did to a cell, "" for nothing. It is not for text that a formula keeps.
func spoilt(column, value string) string {
	switch {
	case uncalculated.MatchString(value):
		return "the formula was never calculated; open the file in a spreadsheet and save it"
	case shortened.MatchString(value), scientific.MatchString(value):
		return "a spreadsheet has shortened this number; format the column as text and enter it again"
	case decimal.MatchString(value):
		return "a program has made a decimal of this number, and may have cut zeros at its beginning; export the column as text"
	case column == "key" && nothing.MatchString(value):
		return "this stands for an empty value; delete the row, or write the key as =\"" + value + "\""
	case inQuotes(value):
		return "the quotation marks around the value would be a part of it; delete them"
	case len(value) > 1 && value[0] == '\'' && value[1] >= '0' && value[1] <= '9':
		return "the apostrophe in front of the number would be a part of the value; delete it"
	}
	return Strange(value)
}

// Strange says which character of a value looks like another one or like none, "" for nothing. Hardly any device has it in its key.
func Strange(value string) string {
	switch {
	case ascii([]byte(value)):
		return ""
	case strings.ContainsFunc(value, invisible):
		return "the value has an invisible character; type it again"
	case strings.ContainsAny(value, "\u2010\u2011\u2212"):
		return "the value has a hyphen that is not an ordinary one; type it again"
	case strings.ContainsFunc(value, wide) && !strings.ContainsFunc(value, func(r rune) bool { return r >= utf8.RuneSelf && !wide(r) }):
		return "the value has wide letters, digits or signs; type it again with ordinary ones"
	}
	return ""
}

// wide reports letters, digits and signs of ASCII in the width of Chinese and Japanese ones. Among those they may be meant.
func wide(r rune) bool { return r >= '\uff01' && r <= '\uff5e' }

// inQuotes reports whether a value has quotation marks of a programming language or of a word processor around it.
func inQuotes(value string) bool {
	first, n := utf8.DecodeRuneInString(value)
	last, m := utf8.DecodeLastRuneInString(value)
	return len(value) > n+m && (first == '\'' && last == '\'' || strings.ContainsRune("“„‟”‘‚’«»‹›", first) && strings.ContainsRune("“”‘’«»‹›", last))
}

// spreadsheetDigits is how many digits of a number a spreadsheet keeps. The others become zeros.
const spreadsheetDigits = 15

// rounding finds long numbers that have lost their last digits. One alone may end in zeros by chance, so it looks at all of a list.
type rounding struct {
	line  int // of the first one
	zeros int // behind the digits that are kept
	exact bool
}

func (r *rounding) add(key string, line int) {
	if len(key) <= spreadsheetDigits || strings.TrimLeft(key, "0123456789") != "" {
		return
	}
	if strings.Trim(key[spreadsheetDigits:], "0") != "" {
		r.exact = true
		return
	}
	if r.zeros += len(key) - spreadsheetDigits; r.line == 0 {
		r.line = line
	}
}

// err is nil unless chance is out of the question.
func (r *rounding) err() error {
	const enough = 8
	if r.exact || r.zeros < enough {
		return nil
	}
	return fmt.Errorf("line %d: all keys of more than %d digits end in zeros, as a spreadsheet leaves long numbers; format the column as text and enter them again; "+
		"if they are right, write them as =\"…\"", r.line, spreadsheetDigits)
}

// lookalike finds keys that a spreadsheet has changed into a form that keys may also have. It looks at all of a list: if another key has the form and is
// certainly meant, all may be.
type lookalike struct {
	form    *regexp.Regexp // what may be changed keys
	changed *regexp.Regexp // those of them that a spreadsheet writes
	text    string
	line    int // of the first one
	meant   bool
}

func (l *lookalike) add(key string, line int) {
	switch {
	case l.meant || !l.form.MatchString(key):
	case !l.changed.MatchString(key) || isAddress(key):
		l.meant = true
	case l.line == 0:
		l.line = line
	}
}

func (l *lookalike) err() error {
	if l.meant || l.line == 0 {
		return nil
	}
	return fmt.Errorf("line %d: %s; format the column as text and enter them again; if they are right, write them as =\"…\"", l.line, l.text)
}

// isAddress is for 192.168.100.200, which could be a number too.
func isAddress(key string) bool {
	_, err := netip.ParseAddr(key)
	return err == nil
}

var (
	dateForm  = regexp.MustCompile(`^([0-9]{1,2}(-|\. )[A-Z][a-zä]{2}|[A-Z][a-zä]{2}[- ][0-9]{2})$`)
	dates     = regexp.MustCompile(`Jan|Feb|Mar|Mär|Mrz|Apr|May|Mai|Jun|Jul|Aug|Sep|Oct|Okt|Nov|Dec|Dez`)
	groupForm = regexp.MustCompile(`^[0-9]+(,[0-9]+|([,.' ’][0-9]+){2,})$`)
	groups    = regexp.MustCompile(`^[1-9][0-9]{0,2}((,[0-9]{3})+|(\.[0-9]{3})+|('[0-9]{3})+|( [0-9]{3})+|(’[0-9]{3})+)$`)
)

// lookalikes returns what to look for in the keys of a list.
func lookalikes() []lookalike {
	return []lookalike{
		{form: dateForm, changed: dates, text: "keys such as 3-17 have become dates in a spreadsheet"},
		{form: groupForm, changed: groups, text: "the keys are numbers with separators between thousands"},
	}
}

// plainName is the name of a column without what people write in different ways.
func plainName(cell string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || r == '.' || r == ':' || unicode.IsSpace(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, clean(cell))
}

// ParseSeparator returns the character that people name to separate columns, 0 for none.
func ParseSeparator(text string) (rune, error) {
	if text == "tab" || text == `\t` {
		return '\t', nil
	}
	r, n := utf8.DecodeRuneInString(text)
	if n != len(text) || r == '"' || r == '\n' || r == '\r' {
		return 0, errors.New("must be one character, or tab")
	}
	if n == 0 {
		r = 0
	}
	return r, nil
}
