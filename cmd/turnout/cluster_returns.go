package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// returnFlags say whether and how fast devices return to their node, and whether their sessions follow them.
type returnFlags struct {
	home, carry   bool
	perSecond     uint32
	subscriptions []string
}

func (k *returnFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&k.home, "return-home", true, "disconnect devices that are connected to another node than their own once that is up again, so that they return to it")
	f.BoolVar(&k.carry, "carry-sessions", false,
		"subscriptions, queued and retained messages follow a device when it leaves this cluster or its node; "+
			"see turnout help carry-brokers")
	f.StringArrayVar(&k.subscriptions, "device-subscriptions", nil,
		"`FILTERS` to carry for devices whose subscriptions no gateway has seen, separated by commas, as in "+
			"'devices/{key}/cmd,all/# qos=0'; {client_id} works too; the default QoS is 1; '' removes them; "+
			"see turnout help carry-subscriptions")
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
	if changed("device-subscriptions") {
		spec.DeviceSubscriptions = splitFilters(strings.Join(k.subscriptions, ","))
	}
	if changed("returns-per-second") {
		spec.ReturnsPerSecond = k.perSecond
	}
}

// splitFilters keeps empty items, so that the gateway refuses them: an unset shell variable may have left them.
func splitFilters(list string) (filters []string) {
	if strings.TrimSpace(list) == "" {
		return nil
	}
	for filter := range strings.SplitSeq(list, ",") {
		filters = append(filters, strings.TrimSpace(filter))
	}
	return filters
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
	if len(s.DeviceSubscriptions) > 0 {
		fields = append(fields, field{"device subscriptions", strings.Join(s.DeviceSubscriptions, ", ")})
	}
	return fields
}
