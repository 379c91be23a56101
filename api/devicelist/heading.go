package devicelist

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// sampleRows is how many rows are read to tell whether a column or a first line holds device keys.
const sampleRows = 20

// These match names of columns, after plainName.
var (
	// deviceHeading certainly names devices.
	deviceHeading = regexp.MustCompile(`^(mqtt)?((device|thing|geräte?)(id|identifier|name|key)?|client(id|identifier))s?$`)
	// idHeading may name devices, or something that belongs to them.
	idHeading = regexp.MustCompile(`^((mqtt|device|client|serial|serien|geräte|user|asset|sensor|meter|unit|registration)*` +
		`(id|identifier|no|number|nummer|nr|name)|client|serial|sn|imei|imsi|iccid|uuid|mac|macaddress|deveui|hostname)s?$`)
	// otherHeading is a column of a device list, or one that a spreadsheet has named.
	otherHeading = regexp.MustCompile(`^(keys?|cluster|pin|pinstrict|blocked|(column|spalte)1)$`)
)

// paddedBase64 is the usual form of a shared secret.
var paddedBase64 = regexp.MustCompile(`^[A-Za-z0-9+/_-]{8,}==?$`)

// sampleKeys returns the first keys of a list. Errors are left to Check.
func (l *List) sampleKeys() (keys []string) {
	for row, err := range l.Rows() {
		if err != nil || len(keys) == sampleRows {
			break
		}
		if row.Device.Key != "" {
			keys = append(keys, row.Device.Key)
		}
	}
	return keys
}

// checkKeyColumn refuses a table in which another column may name the devices. Other systems call a secret "key",
// so the error shows no value.
func (l *List) checkKeyColumn() error {
	h, keyAt := l.header, l.header.keyColumn()
	secrets := slices.ContainsFunc(l.sampleKeys(), paddedBase64.MatchString)
	for i, title := range h.original {
		name := plainName(title)
		if i == keyAt || name == "" || h.names[i] != "" && h.names[i] != "key" {
			continue
		}
		if secrets || name == "key" || deviceHeading.MatchString(name) || i < keyAt && idHeading.MatchString(name) {
			return fmt.Errorf("line %d: the devices may be in column %d, %s, and column %d, %s, may hold secrets; "+
				askForColumn,
				max(h.line, 1), i+1, quote(title), keyAt+1, quote(h.original[keyAt]))
		}
	}
	return nil
}

// checkFirstKey refuses a list without a header if its first line is more likely a heading than a device.
func (l *List) checkFirstKey(hasRecord func(key string) bool) error {
	keys := l.sampleKeys()
	if len(keys) == 0 {
		return nil
	}
	if hasRecord == nil {
		hasRecord = func(string) bool { return false }
	}
	first, rest := keys[0], keys[1:]
	resemblesFirst := func(key string) bool {
		return len(key) == len(first) || strings.HasPrefix(key, first[:min(len(first), 3)])
	}
	suspect := isHeading(first) || standsOut(first, rest) ||
		len(rest) > 0 && !slices.ContainsFunc(rest, resemblesFirst) && hasRecord(rest[0])
	if !suspect || hasRecord(first) {
		return nil
	}
	return fmt.Errorf("the list begins with %s, which looks like a heading; "+askForColumn+
		", or put a line with the word key above it if it is a device", quote(first))
}

// isHeading reports whether a line is a usual name of a column.
func isHeading(line string) bool {
	name := plainName(line)
	return deviceHeading.MatchString(name) || idHeading.MatchString(name) || otherHeading.MatchString(name)
}

// standsOut reports whether the first line is the only one without a digit or hyphen, or with a space.
// A line that shares a prefix such as "pump-" with another one does not stand out.
func standsOut(first string, rest []string) bool {
	prefix := first[:strings.IndexAny(first, "-_/:.")+1]
	if prefix != "" && slices.ContainsFunc(rest, func(key string) bool { return strings.HasPrefix(key, prefix) }) {
		return false
	}
	onlyFirst := func(test func(string) bool) bool { return test(first) && !slices.ContainsFunc(rest, test) }
	onlyWords := func(key string) bool { return !strings.ContainsAny(key, "0123456789-") }
	hasSpace := func(key string) bool { return strings.Contains(strings.TrimSpace(key), " ") }
	return len(rest) > 0 && (onlyFirst(onlyWords) || onlyFirst(hasSpace))
}
