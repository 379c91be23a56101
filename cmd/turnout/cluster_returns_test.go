package main

import (
	"slices"
	"testing"
)

func TestSplitFilters(t *testing.T) {
	for list, want := range map[string][]string{
		"": nil, " ": nil, " a , b qos=0 ": {"a", "b qos=0"}, "a,,b": {"a", "", "b"}, ",": {"", ""},
	} {
		if got := splitFilters(list); !slices.Equal(got, want) {
			t.Errorf("%q gives %q, want %q", list, got, want)
		}
	}
}
