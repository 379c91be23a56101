package fsm

import "strings"

// hasValidWildcards reports whether + is always a whole level of a topic filter, and # the whole last level.
func hasValidWildcards(filter string) bool {
	for level := range strings.SplitSeq(strings.TrimSuffix("/"+filter, "/#"), "/") {
		if level != "+" && strings.ContainsAny(level, "+#") {
			return false
		}
	}
	return true
}

// FiltersOverlap reports whether some topic matches both of two valid topic filters.
func FiltersOverlap(a, b string) bool {
	if strings.HasPrefix(a, "$") != strings.HasPrefix(b, "$") { // MQTT 5, 4.7.2
		return false
	}
	x, y := strings.Split(a, "/"), strings.Split(b, "/")
	for ; len(x) > 0 && len(y) > 0; x, y = x[1:], y[1:] {
		if x[0] == "#" || y[0] == "#" {
			return true
		}
		if x[0] != y[0] && x[0] != "+" && y[0] != "+" {
			return false
		}
	}
	return len(x) == len(y) || len(x) > 0 && x[0] == "#" || len(y) > 0 && y[0] == "#"
}

// FilterCovers reports whether every topic that matches the filter inner also matches the filter outer.
func FilterCovers(outer, inner string) bool {
	if strings.HasPrefix(outer, "$") != strings.HasPrefix(inner, "$") { // MQTT 5, 4.7.2
		return false
	}
	if inner == "#" {
		inner = "+/#" // the same topics, because each has a first level
	}
	x, y := strings.Split(outer, "/"), strings.Split(inner, "/")
	for ; len(x) > 0 && x[0] != "#"; x, y = x[1:], y[1:] {
		if len(y) == 0 || y[0] == "#" || x[0] != "+" && x[0] != y[0] {
			return false
		}
	}
	return len(x) > 0 || len(y) == 0
}
