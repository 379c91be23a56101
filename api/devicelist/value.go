package devicelist

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/turnout-mqtt/turnout/api/client"
)

// MaxKeyBytes is the longest device key that the gateways take.
const MaxKeyBytes = 256

// clean takes away what surrounds a value in a cell: spaces of any kind, byte order marks, and the formula by which a spreadsheet keeps text as text.
func clean(cell string) string {
	cell = strings.TrimFunc(cell, isBlank)
	if text, ok := formula(cell); ok {
		return text
	}
	return Ordinary(cell)
}

func isBlank(r rune) bool { return unicode.IsSpace(r) || invisible(r) }

// checkKey says what is wrong with a device key, "" for nothing.
func checkKey(key string) string {
	switch {
	case strings.TrimFunc(key, isBlank) == "":
		return "the key is empty"
	case len(key) > MaxKeyBytes:
		return fmt.Sprintf("the key has %d bytes; at most %d are possible", len(key), MaxKeyBytes)
	}
	return ""
}

// checkCell says what is wrong with a value of a table, whatever its column.
func checkCell(value string) string {
	switch {
	case !utf8.ValidString(value):
		return "the value is not UTF-8"
	case strings.ContainsRune(value, utf8.RuneError):
		return "the value has a character that an earlier program could not read (U+FFFD)"
	case strings.ContainsFunc(value, unicode.IsControl):
		return "the value has a control character"
	case strings.HasPrefix(value, "#") && value == strings.ToUpper(value) &&
		(strings.HasSuffix(value, "!") || strings.HasSuffix(value, "?") || value == "#N/A"):
		return "this is the error of a formula"
	}
	return ""
}

// truths are the words for true and false in the spreadsheets of some languages.
var truths = map[string]bool{
	"yes": true, "y": true, "no": false, "n": false,
	"wahr": true, "ja": true, "falsch": false, "nein": false,
	"vrai": true, "oui": true, "faux": false, "non": false,
	"verdadero": true, "sí": true, "si": true, "falso": false,
	"vero": true, "verdadeiro": true, "sim": true, "waar": true, "onwaar": false, "nee": false,
}

func parseBool(value string) (b, ok bool) {
	if b, ok = truths[strings.ToLower(value)]; ok {
		return b, true
	}
	b, err := strconv.ParseBool(strings.ToLower(value))
	return b, err == nil
}

// setColumn lays a cell over d and says what is wrong with it, "" for nothing. An empty cell leaves what is stored.
func setColumn(d *client.DeviceLine, column, value string) string {
	if value == "" && column != "key" {
		return ""
	}
	if wrong := checkCell(value); wrong != "" {
		return wrong
	}
	switch column {
	case "key":
		d.Key = value
		return checkKey(value)
	case "cluster":
		value = strings.ToLower(value) // names of clusters have no capitals
		d.Cluster = &value
	case "pin":
		d.Pin = &value
	default:
		b, ok := parseBool(value)
		if !ok {
			return "the value must be true or false"
		}
		if column == "blocked" {
			d.Blocked = &b
		} else {
			d.PinStrict = &b
		}
	}
	return ""
}

// quote shows text from a file: escaped, and cut where it is long.
func quote(text string) string {
	const longest = 60
	if utf8.RuneCountInString(text) > longest {
		text = string([]rune(text)[:longest]) + "…"
	}
	return strconv.Quote(text)
}

// short cuts a value that a problem shows.
func short(value string) string {
	const longest = 100
	if r := []rune(value); len(r) > longest {
		return string(r[:longest]) + "…"
	}
	return value
}
