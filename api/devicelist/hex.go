package devicelist

import (
	"slices"
	"strings"
)

// Lengths of keys that count as hexadecimal identifiers.
const (
	minHexDigits = 6
	maxHexDigits = 64
)

const hexAdvice = "the other keys are hexadecimal, and a spreadsheet may have read this one as a number, which drops " +
	`zeros in front and expands 12E3; format the column as text and enter it again, or write it as ="…" if it is right`

// hexSurvey finds numbers among hexadecimal keys. A spreadsheet turns 001234 into 1234 and 1234E5 into 123400000, and
// leaves the keys with other letters alone. Those show how long a key has to be.
type hexSurvey struct {
	hex     [maxHexDigits + 1]int // keys with a letter, by their length
	zeros   int                   // the most zeros in front of one of them
	intact  bool                  // a number in CSV has a zero in front, so no spreadsheet has converted the column
	numbers map[numberForm]int
}

// numberForm is what the survey needs of a key that has only digits.
type numberForm struct {
	length int
	zeros  int  // at its end
	stored bool // a workbook stores it as a number
}

// findNumberForm returns false unless a spreadsheet may have written the key of a row as a number.
func (l *List) findNumberForm(row *Row) (numberForm, bool) {
	key := row.Device.Key
	if key == "" || row.keptKey || strings.Trim(key, "0123456789") != "" {
		return numberForm{}, false
	}
	_, stored := slices.BinarySearch(l.numericRows, row.Line)
	return numberForm{len(key), len(key) - len(strings.TrimRight(key, "0")), stored}, stored || l.Form.Format == CSV
}

func (s *hexSurvey) add(l *List, row *Row) {
	key := row.Device.Key
	if form, ok := l.findNumberForm(row); ok {
		if s.numbers == nil {
			s.numbers = map[numberForm]int{}
		}
		s.numbers[form]++
		s.intact = s.intact || !form.stored && len(key) > 1 && key[0] == '0'
	} else if len(key) >= minHexDigits && len(key) <= maxHexDigits &&
		strings.Trim(key, "0123456789abcdefABCDEF") == "" && strings.Trim(key, "0123456789") != "" {
		s.hex[len(key)]++
		s.zeros = max(s.zeros, len(key)-len(strings.TrimLeft(key, "0")))
	}
}

// hexVerdict names the numbers that may have been hexadecimal keys.
type hexVerdict struct {
	suspects map[numberForm]bool
	// reject is false if there are so many suspects that they may be devices of another kind. They get a warning then.
	reject bool
}

func (s *hexSurvey) judge() hexVerdict {
	keys := slices.Max(s.hex[:])
	if keys == 0 || s.intact {
		return hexVerdict{}
	}
	v, width := hexVerdict{suspects: map[numberForm]bool{}}, slices.Index(s.hex[:], keys)
	rows, lost := 0, 0
	for form, n := range s.numbers {
		expanded := form.zeros >= 2 && form.length-form.zeros <= width-2 // "E" and the exponent take two places
		fits := form.length <= maxHexDigits && s.hex[form.length] > 0
		if fits && form.stored && expanded || !fits && (form.length < width || expanded) {
			v.suspects[form], rows, lost = true, rows+n, max(lost, width-form.length)
		}
	}
	v.reject = rows <= max(min(keys, 10), keys/20) || lost <= s.zeros
	return v
}

// checkHexKey applies the verdict of the survey to a row.
func (l *List) checkHexKey(row *Row) {
	if len(l.hex.suspects) == 0 || len(row.Problems) > 0 {
		return
	}
	switch form, ok := l.findNumberForm(row); {
	case !ok || !l.hex.suspects[form]:
	case l.hex.reject:
		row.problem("key", row.Device.Key, hexAdvice)
	default:
		row.warn(row.Device.Key, hexAdvice)
	}
}
