package main

import (
	"slices"
	"testing"
)

// writeLog keeps each write by itself.
type writeLog []string

func (w *writeLog) Write(p []byte) (int, error) {
	*w = append(*w, string(p))
	return len(p), nil
}

// Other programs on the same terminal can print between two writes.
func TestFieldsTakeOneWrite(t *testing.T) {
	var writes writeLog
	a := &app{stdout: &writes}
	if err := a.printFields([]field{{"outcome", "accepted"}, {"detail", ""}, {"node", "n1"}}); err != nil {
		t.Fatal(err)
	}
	if want := (writeLog{"outcome  accepted\nnode     n1\n"}); !slices.Equal(writes, want) {
		t.Errorf("writes %q, want %q", writes, want)
	}
}
