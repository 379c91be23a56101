package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// addRebalanceFlags adds the settings of "gateway rebalance". readPatch returns those that were given, nil for none.
func addRebalanceFlags(c *cobra.Command) (readPatch func() *client.RebalanceSettings) {
	f := c.Flags()
	auto := f.Bool("rebalance-auto", false, "rebalance the gateways whenever they are uneven; =false ends that")
	zones := f.Bool("rebalance-across-zones", false, "rebalance between zones too, for a load balancer that crosses them")
	keepAlive := f.Uint16("rebalance-max-keep-alive", 0,
		"a rebalance spares devices with a keep alive above these `SECONDS`; 65535 spares none; 0 means the default of 600")
	warmUp := f.Uint16("rebalance-warm-up", 0,
		"`SECONDS` until the load balancer gives a new gateway its full weight; 0 means the default of 60")
	returns := f.Uint8("rebalance-max-returns", 0,
		"a rebalance stops if more than this `PERCENT` of the devices return to full gateways; 0 means the default of 50")
	exclude := f.StringSlice("rebalance-exclude", nil,
		"`NAMES` of gateways that are not behind the load balancer, separated by commas; '' for none")
	return func() *client.RebalanceSettings {
		patch := client.RebalanceSettings{
			Auto:                keepIfGiven(c, "rebalance-auto", auto),
			AcrossZones:         keepIfGiven(c, "rebalance-across-zones", zones),
			MaxKeepAliveSeconds: keepIfGiven(c, "rebalance-max-keep-alive", keepAlive),
			WarmUpSeconds:       keepIfGiven(c, "rebalance-warm-up", warmUp),
			MaxReturnsPercent:   keepIfGiven(c, "rebalance-max-returns", returns),
			Exclude:             keepIfGiven(c, "rebalance-exclude", exclude),
		}
		if patch == (client.RebalanceSettings{}) {
			return nil
		}
		return &patch
	}
}

func keepIfGiven[T any](c *cobra.Command, flag string, value *T) *T {
	if !c.Flags().Changed(flag) {
		return nil
	}
	return value
}

// listRebalanceFields returns nothing for a gateway of an older release.
func listRebalanceFields(s *client.RebalanceSettings) []field {
	if s == nil {
		return nil
	}
	when, where := "on request", "within each zone"
	if readOrZero(s.Auto) {
		when = "automatic"
	}
	if readOrZero(s.AcrossZones) {
		where = "across zones"
	}
	if names := readOrZero(s.Exclude); len(names) > 0 {
		where += ", without " + strings.Join(names, ", ")
	}
	return []field{{"rebalance", fmt.Sprintf("%s, %s; keep alive up to %ds, warm-up %ds, up to %d %% returns", when, where,
		readOrZero(s.MaxKeepAliveSeconds), readOrZero(s.WarmUpSeconds), readOrZero(s.MaxReturnsPercent))}}
}

func readOrZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}
