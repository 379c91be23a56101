package main

import (
	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// returnFlags say whether and how fast devices return to their node, and whether their sessions follow them.
type returnFlags struct {
	home, carry bool
	perSecond   uint32
}

func (k *returnFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&k.home, "return-home", true, "disconnect devices that are connected to another node than their own once that is up again, so that they return to it")
	f.BoolVar(&k.carry, "carry-sessions", false,
		"subscriptions, queued and retained messages follow a device when it leaves this cluster or its node")
	f.Uint32Var(&k.perSecond, "returns-per-second", 0, "maximum `NUMBER` of devices that all gateways together send back per second; 0 means 20")
}

// layOver writes the flags that were given into a spec.
func (k *returnFlags) layOver(spec *client.ClusterSpec, changed func(string) bool) {
	if changed("return-home") {
		spec.ReturnHome = &k.home
	}
	if changed("carry-sessions") {
		spec.CarrySessions = k.carry
	}
	if changed("returns-per-second") {
		spec.ReturnsPerSecond = k.perSecond
	}
}

// returnFields shows the settings that differ from the defaults.
func returnFields(s client.ClusterSpec) (fields []field) {
	if s.ReturnHome != nil && !*s.ReturnHome {
		fields = append(fields, field{"return home", "no"})
	}
	if s.ReturnsPerSecond > 0 {
		fields = append(fields, field{"returns per second", number(s.ReturnsPerSecond)})
	}
	if s.CarrySessions {
		fields = append(fields, field{"carry sessions", "yes"})
	}
	return fields
}
