package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestCommandExpiry(t *testing.T) {
	for text, want := range map[string]uint32{"0": 0, "0s": 0, "60": 60, "2s": 2, "1h30m": 5400, "4294967295": 1<<32 - 1} {
		c := &cobra.Command{}
		k := addCommandFlags(c)
		if err := c.ParseFlags([]string{"--expiry", text}); err != nil {
			t.Fatal(err)
		}
		cmd, err := k.buildCommand(&app{}, c.Flags().Changed)
		if err != nil || cmd.ExpirySeconds == nil || *cmd.ExpirySeconds != want {
			t.Errorf("--expiry %s: got %+v, %v, want %d seconds", text, cmd, err, want)
		}
	}
	for _, text := range []string{"", "soon", "-1", "-1s", "500ms", "1.5", "4294967296", "2000000h"} {
		r := run(t, []string{"TURNOUT_URL=http://127.0.0.1:1"}, "", "device", "command", "d", "--payload=x", "--expiry="+text)
		if r.code != exitUsage || !strings.Contains(r.stderr, "must be whole seconds") {
			t.Errorf("--expiry %s: exit code %d, stderr %q", text, r.code, r.stderr)
		}
	}
}
