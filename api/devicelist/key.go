package devicelist

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Warnings about keys that have two readings. Each says which one was chosen.
const (
	warnTrimmed    = "spaces or invisible characters around the key are removed; put the key in double quotes to keep spaces"
	warnSpaces     = "the spaces inside the quotes are kept as a part of the key"
	warnUnusual    = "the key is kept as written, with a non-breaking space or a decomposed accent; typed text will not match it"
	warnComment    = "the row is read as a device, not as a comment"
	warnSeparator  = "the whole row is read as one key, because the header has one column"
	warnHeader     = `the row is skipped because it repeats the header; if it is a device, write the key as ="…"`
	warnDecoration = "the row is skipped as a part of a printed table; if it is a device, put the key in double quotes"
)

// readKey sets the key of a row from its cell. Gateways compare keys byte by byte, so the key is never normalized.
func (l *List) readKey(row *Row, cells []string, quoted bool) {
	cell := cells[l.header.keyColumn()]
	key := strings.TrimFunc(cell, isBlank)
	text, kept := formula(key)
	switch {
	case kept:
		key, row.keptKey = text, true
	case key != cell && quoted:
		key = cell
		row.warn(cell, warnSpaces)
	case key != cell:
		row.warn(cell, warnTrimmed)
	}
	wrong := setColumn(&row.Device, "key", key)
	if wrong == "" && !kept {
		wrong = l.judgeKey(row, cells, quoted)
	}
	if wrong != "" {
		row.problem("key", key, wrong)
	}
}

// hashKey matches keys such as #17, which begin like a comment but are no sentence.
var hashKey = regexp.MustCompile(`^(#|//)(\S+| [0-9]+)$`)

// judgeKey says why the key of a row is hardly that of a device, "" if it may be.
func (l *List) judgeKey(row *Row, cells []string, quoted bool) string {
	key := row.Device.Key
	if Ordinary(key) != key {
		row.warn(key, warnUnusual)
	}
	if remark([]byte(key)) {
		fitsHeader := l.header.line > 0 && len(cells) == len(l.header.names)
		if countValues(cells) == 1 && !(fitsHeader && hashKey.MatchString(key)) {
			return `this looks like a comment; delete the row, or write the key as ="` + key + `"`
		}
		row.warn(key, warnComment)
	}
	if len(cells) == 1 && !quoted && strings.Contains(key, "  ") {
		return "the value has several spaces in a row, as a printed table has between its columns; " +
			"write the list with turnout device export, or put the key in double quotes"
	}
	return spoilt("key", strings.TrimSpace(key))
}

// countValues counts the cells that are not empty.
func countValues(cells []string) (n int) {
	for _, cell := range cells {
		if clean(cell) != "" {
			n++
		}
	}
	return n
}

// checkSeparator looks at a row of one cell, which may be separated in another way than the header.
// Below a header of one column the cell is a key, unless a part of it may name a cluster.
func (l *List) checkSeparator(row *Row, cell string) {
	mayBeCluster := func(part string) bool { return l.clusters == nil || l.clusters[strings.ToLower(clean(part))] }
	for _, other := range []rune{',', ';'} {
		if other == l.header.separator || !strings.ContainsRune(cell, other) {
			continue
		}
		if len(l.header.names) == 1 && !slices.ContainsFunc(strings.Split(cell, string(other)), mayBeCluster) {
			row.warn(cell, warnSeparator)
			continue
		}
		row.problem("", cell, fmt.Sprintf(
			"the row has %s, and the header is separated by %s; correct the file, or name the separator if the key is right",
			separatorName(other), separatorName(l.header.separator)))
		return
	}
}
