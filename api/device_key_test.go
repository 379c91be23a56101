package api

import (
	"strings"
	"testing"
)

func TestOnlyAKeyThatIsTooLongGetsARemedy(t *testing.T) {
	for key, want := range map[string]bool{strings.Repeat("k", 257): true, "\xff": false} {
		_, p := (&DevicePath{Key: key}).key()
		if p == nil || strings.Contains(p.Error(), "turnout connection list") != want {
			t.Errorf("key of %d bytes: %v", len(key), p)
		}
	}
}
