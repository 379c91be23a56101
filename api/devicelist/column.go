package devicelist

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
)

// EveryColumn is the [Options.KeyColumn] of a list that has nothing but keys, several in a line.
const EveryColumn = "*"

// askForColumn ends the errors that a choice of the column settles.
const askForColumn = "name the key column (--key-column)"

// clientIDHeading matches, after plainName, what brokers, AWS IoT and Azure call the client identifier.
var clientIDHeading = regexp.MustCompile(`^((mqtt)?client(id|identifier)|thingname|deviceid)$`)

// columnPicker returns the index of the title under which the device keys are, or -1.
type columnPicker func(titles []string) int

// pickNamed picks a title in any spelling, and prefers the exact one.
func pickNamed(name string) columnPicker {
	return func(titles []string) int {
		if i := slices.IndexFunc(titles, func(title string) bool { return clean(title) == name }); i >= 0 {
			return i
		}
		return slices.IndexFunc(titles, func(title string) bool { return plainName(title) == plainName(name) })
	}
}

// pickClientID picks the column that certainly holds client identifiers. An id or a name may be anything.
func pickClientID(titles []string) int {
	candidates := slices.DeleteFunc(findCandidates(titles), func(title string) bool {
		return plainName(title) == "username"
	})
	switch {
	case len(candidates) != 1: // beside a serial number, a client ID may be that of a customer
	case clientIDHeading.MatchString(plainName(candidates[0])),
		candidates[0] == "id" && slices.Contains(titles, "eTag"): // an export of Azure IoT Hub
		return slices.Index(titles, candidates[0])
	}
	return -1
}

// findCandidates returns the titles that may name devices.
func findCandidates(titles []string) []string {
	return slices.DeleteFunc(slices.Clone(titles), func(title string) bool {
		name, last := plainName(title), plainName(title[strings.LastIndexByte(title, '.')+1:])
		return name != "key" && !deviceHeading.MatchString(last) && !idHeading.MatchString(name)
	})
}

// listPickers returns the ways to find the key column, best first.
func (o *Options) listPickers() []columnPicker {
	switch {
	case o.KeyColumn != "":
		return []columnPicker{pickNamed(o.KeyColumn)}
	case o.KeysOnly:
		return []columnPicker{pickNamed("key")}
	}
	return []columnPicker{pickNamed("key"), func(titles []string) int {
		if i := pickClientID(titles); i >= 0 && (o.Identity == nil || o.Identity() == "{client_id}") {
			return i
		}
		return -1
	}}
}

// pickColumn returns the index of the key column, or -1.
func (o *Options) pickColumn(titles []string) int {
	for _, pick := range o.listPickers() {
		if i := pick(titles); i >= 0 {
			return i
		}
	}
	return -1
}

// explainColumns is the error of a list in which pickColumn finds nothing.
func (o *Options) explainColumns(titles []string) error {
	if o.KeyColumn != "" {
		return fmt.Errorf("there is no column %s; the list has %s", quote(o.KeyColumn), quoteAll(titles))
	}
	if candidates := findCandidates(titles); len(candidates) > 0 {
		titles = candidates
	}
	return fmt.Errorf("it is not certain which column has the device keys; %s; candidates: %s",
		askForColumn, quoteAll(titles))
}

// newHeader gives each title its meaning.
func newHeader(titles []string, keyAt int) header {
	h := header{original: titles, separator: ','}
	for i, title := range titles {
		name := columnOf(title)
		if i == keyAt {
			name = "key"
		} else if name == "key" {
			name = ""
		}
		h.names = append(h.names, name)
	}
	return h
}

// adoptHeader sets the header. For a list of another system, a warning says which columns count.
func (l *List) adoptHeader(h header) error {
	l.header = h
	keyAt := h.keyColumn()
	title := clean(h.original[keyAt])
	defer l.noteIgnored()
	if l.foreign = l.options.KeyColumn != "" || columnOf(title) != "key"; !l.foreign {
		return l.checkKeyColumn()
	}
	var ignored []string
	for i, other := range h.original {
		if other = clean(other); i != keyAt && other == title {
			return fmt.Errorf("line %d: two columns are named %s; rename one", h.line, quote(title))
		} else if h.names[i] == "" && other != "" {
			ignored = append(ignored, other)
		}
	}
	if message := "the device keys are read from this column"; len(ignored) > 0 {
		l.addNote(h.line, title, message+"; ignored columns: "+quoteAll(ignored))
	} else if l.options.KeyColumn == "" {
		l.addNote(h.line, title, message)
	}
	return nil
}

// addNote adds a warning about the whole list, once.
func (l *List) addNote(line int, value, message string) {
	if !slices.ContainsFunc(l.notes, func(p client.ListProblem) bool { return p.Message == message }) {
		l.notes = append(l.notes, client.ListProblem{Line: max(line, 1), Value: short(value), Message: message})
	}
}

// quoteAll lists names from a file.
func quoteAll(names []string) string {
	const most = 12
	var out []string
	for _, name := range names[:min(len(names), most)] {
		out = append(out, quote(name))
	}
	if len(names) > most {
		out = append(out, "and "+strconv.Itoa(len(names)-most)+" more")
	}
	return strings.Join(out, ", ")
}
