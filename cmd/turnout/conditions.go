package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

// warnOfEmptyConditions points out what an unset shell variable does to these flags. It is no error, because scripts for
// released versions may pass an empty value on purpose.
func (a *app) warnOfEmptyConditions(c *cobra.Command, names ...string) {
	for _, name := range names {
		if f := c.Flags().Lookup(name); f.Changed && f.Value.String() == "" {
			fmt.Fprintf(a.stderr, "turnout: warning: --%s is empty, so every device meets that condition\n", name)
		}
	}
}
