package devicelist

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// columnVariants match, after plainName, other names for the columns that change a device.
var columnVariants = map[string]*regexp.Regexp{
	"cluster":    regexp.MustCompile(`cluster|^broker(name)?$`),
	"pin":        regexp.MustCompile(`^(is|node)?pin(ned)?(to)?(node)?$|^node(name)?$`),
	"pin_strict": regexp.MustCompile(`^(is|pin)?strict`),
	"blocked":    regexp.MustCompile(`blocked|^(is)?(block|blocking|blockiert|gesperrt|banned|disabled)$`),
}

// guessColumn returns the column that an unknown title may stand for, "" for none. Columns that the list has already
// do not count.
func guessColumn(title string, present []string) string {
	name := plainName(title)
	for _, column := range Columns[1:] {
		plain := plainName(column)
		typos := 1 + len(plain)/7
		mistyped := len(name) <= len(plain)+typos && countEdits(name, plain) <= typos &&
			name != "vin" && name != "district"
		if !slices.Contains(present, column) && (mistyped || columnVariants[column].MatchString(name)) {
			return column
		}
	}
	return ""
}

// countEdits counts the bytes that must be added, removed, changed or swapped with a neighbour to make b of a.
func countEdits(a, b string) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			switch {
			case i == 0 || j == 0:
				d[i][j] = i + j
			case a[i-1] == b[j-1]:
				d[i][j] = d[i-1][j-1]
			default:
				d[i][j] = 1 + min(d[i-1][j], d[i][j-1], d[i-1][j-1])
				if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
					d[i][j] = min(d[i][j], d[i-2][j-2]+1)
				}
			}
		}
	}
	return d[len(a)][len(b)]
}

// judgeTitle says why an unknown column must not be ignored, "" if it may be.
func (l *List) judgeTitle(title string) string {
	if _, doubt, found := strings.Cut(title, doubtMark); found {
		return doubt
	}
	if column := guessColumn(title, l.header.names); column != "" && !l.options.KeysOnly {
		return "the column is not known; rename it to " + column + ", or delete it if it means something else"
	}
	return ""
}

// noteIgnored names the columns that mean nothing to a gateway. In the list of another system a column that resembles
// a known one is ignored too, with a warning of its own.
func (l *List) noteIgnored() {
	for i, title := range l.header.original {
		if title = clean(title); title == "" || l.header.names[i] != "" {
			continue
		}
		switch column := guessColumn(title, l.header.names); {
		case l.foreign && column != "" && !l.options.KeysOnly:
			l.addNote(l.header.line, title, "the column is ignored; rename it to "+column+" to import it")
		case !l.foreign && l.Form.Format != JSON && l.judgeTitle(title) == "":
			l.addNote(l.header.line, title, "the column "+quote(title)+" is ignored")
		}
	}
}

// dropUnknownMembers returns an object without members such as "comment", and their names. It keeps a member that may
// be a mistyped column, or that may name the device while key holds a secret.
func dropUnknownMembers(text []byte) (rest []byte, dropped []string) {
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil {
		return text, nil
	}
	var present []string
	for name := range members {
		present = append(present, strings.ToLower(name))
	}
	var kept [][]byte
	dec := json.NewDecoder(bytes.NewReader(text)) // unlike the map, it shows members that come twice
	for _, _ = dec.Token(); dec.More(); {
		token, _ := dec.Token()
		name, _ := token.(string)
		var value json.RawMessage
		if dec.Decode(&value) != nil {
			return text, nil
		}
		known := isHeading(name) || name == "blocked_until"
		if !known && guessColumn(name, present) == "" && !bytes.HasPrefix(value, []byte("{")) {
			dropped = append(dropped, name)
			continue
		}
		quoted, _ := json.Marshal(name)
		kept = append(kept, slices.Concat(quoted, []byte(":"), value))
	}
	return slices.Concat([]byte("{"), bytes.Join(kept, []byte(",")), []byte("}")), dropped
}
