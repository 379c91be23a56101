package fsm

import (
	"slices"
	"strings"
)

// A hub has more filters than one command can hold, and adds them one at a time. So from Level7 on, PutApplication can
// carry only the filters that change.

const (
	fewFilters     = 64        // that are always written whole
	maxAmendBytes  = 128 << 10 // of the filters in one command
	bytesPerFilter = 32        // beyond its text
)

func compareFilters(a, b ApplicationFilter) int { return strings.Compare(a.Filter, b.Filter) }

func findFilter(list []ApplicationFilter, text string) (int, bool) {
	return slices.BinarySearchFunc(list, ApplicationFilter{Filter: text}, compareFilters)
}

// AmendFilters returns a copy of a list with some filters added or replaced, and others removed. All lists are sorted.
func AmendFilters(list, put []ApplicationFilter, removed []string) (result []ApplicationFilter) {
	result = slices.Grow(result, len(list)+len(put))
	skipTo := func(text string) {
		i, found := findFilter(list, text)
		if result, list = append(result, list[:i]...), list[i:]; found {
			list = list[1:]
		}
	}
	for len(put)+len(removed) > 0 {
		if len(put) == 0 || len(removed) > 0 && removed[0] < put[0].Filter {
			skipTo(removed[0])
			removed = removed[1:]
		} else {
			skipTo(put[0].Filter)
			result, put = append(result, put[0]), put[1:]
		}
	}
	if result = append(result, list...); len(result) == 0 {
		return nil
	}
	return result
}

// PlanPutApplication returns the command that replaces a stored record, which may be nil. If complete is false, the
// command has only some of the changes to the filters, and the caller plans again after it.
func (t *Topology) PlanPutApplication(stored *Application, wanted Application) (c *PutApplication, complete bool) {
	c = &PutApplication{Application: wanted, IfVersion: new(uint64(0))}
	if stored == nil {
		return c, true
	}
	*c.IfVersion = stored.Version
	old, now := stored.Filters, wanted.Filters
	if t.Features < Level7 || len(now) <= fewFilters || !slices.IsSortedFunc(old, compareFilters) {
		return c, true
	}
	c.Amend, c.Application.Filters = true, nil
	size := 0
	for len(old) > 0 && size < maxAmendBytes { // removals come first, so that no part exceeds a limit
		i := slices.IndexFunc(now, func(f ApplicationFilter) bool { return f.Filter >= old[0].Filter })
		if i < 0 {
			i = len(now)
		}
		if now = now[i:]; len(now) == 0 || now[0].Filter != old[0].Filter {
			c.Removed, size = append(c.Removed, old[0].Filter), size+bytesPerFilter+len(old[0].Filter)
		}
		old = old[1:]
	}
	old = stored.Filters
	for _, f := range wanted.Filters {
		if size >= maxAmendBytes {
			return c, false
		}
		for len(old) > 0 && old[0].Filter < f.Filter {
			old = old[1:]
		}
		if len(old) == 0 || old[0] != f {
			c.Application.Filters, size = append(c.Application.Filters, f), size+bytesPerFilter+len(f.Filter)
		}
	}
	return c, true
}

// IsHub reports whether a record exceeds the limits before Level7.
func (a *Application) IsHub() bool {
	return len(a.Filters) > MaxApplicationFilters || a.countBytes() > maxApplicationBytes
}

// limitApplicationBytes returns how large all records may be together.
func (t *Topology) limitApplicationBytes() int {
	if t.Features >= Level7 {
		return maxHubsBytes
	}
	return maxApplicationsBytes
}

// checkHub refuses a record that is too large for the feature level.
func (t *Topology) checkHub(a *Application) error {
	if a.IsHub() && (t.Features < Level7 || len(a.Filters) > MaxHubFilters || a.countBytes() > maxHubBytes) {
		return invalid("filters", "at most %d with %d MiB for one application, and %d before feature level %d",
			MaxHubFilters, MaxHubFilterBytes>>20, MaxApplicationFilters, Level7)
	}
	return nil
}

// split returns commands that write a record of any size in parts, to check each against the rules for commands.
func (a *Application) split() (parts []Command) {
	if !a.IsHub() {
		return []Command{&PutApplication{Application: *a}}
	}
	part, size := *a, 0
	part.Filters = nil
	for i, f := range a.Filters {
		part.Filters, size = append(part.Filters, f), size+bytesPerFilter+len(f.Filter)
		if size >= maxAmendBytes || i == len(a.Filters)-1 {
			parts = append(parts, &PutApplication{Application: part, Amend: true})
			part.Filters, size = nil, 0
		}
	}
	if parts == nil {
		parts = append(parts, &PutApplication{Application: part, Amend: true})
	}
	return parts
}
