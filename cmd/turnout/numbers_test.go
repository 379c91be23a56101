package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestExplainNumber(t *testing.T) {
	for value, want := range map[string]string{"-5": "use a whole number of 0 or more", "5000000000": "the number is out of range"} {
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		flags.Uint32("rate", 0, "")
		err := flags.Set("rate", value)
		if got := explainNumber(err.Error(), err); !strings.HasSuffix(got, `"--rate" flag: `+want) {
			t.Errorf("%s: got %q", value, got)
		}
	}
}

func TestExplainDuration(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.Duration("for", 0, "")
	err := flags.Set("for", "1d")
	if got := explainNumber(err.Error(), err); !strings.Contains(got, `"--for" flag: use a duration`) {
		t.Errorf("got %q", got)
	}
}
