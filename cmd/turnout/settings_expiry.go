package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// expiryFlags say when the bindings of absent devices expire.
type expiryFlags struct {
	days, perDay uint32
	never        bool
}

func (k *expiryFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.Uint32Var(&k.days, "expire-days", 0, "`NUMBER` of days without a connection after which the binding of a device expires; 0 means the default of 30")
	f.BoolVar(&k.never, "never-expire", false, "keep bindings for ever; --never-expire=false lets them expire again")
	f.Uint32Var(&k.perDay, "expire-per-day", 0, "maximum `NUMBER` of bindings that expire per day; 0 means the default of 100000")
}

// patch is what the flags that were given change, nil for nothing.
func (k *expiryFlags) patch(changed func(string) bool) *client.ExpiryPatch {
	var p client.ExpiryPatch
	if changed("expire-days") {
		p.Days = &k.days
	}
	if changed("never-expire") {
		p.Never = &k.never
	}
	if changed("expire-per-day") {
		p.PerDay = &k.perDay
	}
	if p == (client.ExpiryPatch{}) {
		return nil
	}
	return &p
}

// expiryText is the setting in words.
func expiryText(s client.ExpirySettings) string {
	if s.Never {
		return fmt.Sprintf("never (normally after %d days)", s.Days)
	}
	return fmt.Sprintf("after %d days, at most %d per day; today is day %d", s.Days, s.PerDay, s.Day)
}
