package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// closeFlags say what happens to sessions of a device that a change puts in the wrong place.
type closeFlags struct {
	mode string
	rate uint32
}

func addCloseFlags(c *cobra.Command) *closeFlags {
	k := &closeFlags{}
	choiceFlag(c, &k.mode, "close", "", "what happens to connections that this change blocks or sends elsewhere: next_connect leaves them until the device reconnects (default), "+
		"close ends them and the broker publishes the will, disconnect ends them without the will", "next_connect", "close", "disconnect")
	c.Flags().Uint32Var(&k.rate, "close-rate", 0, "maximum `NUMBER` of connections that all gateways together close per second for this change; 0 means the rate of the settings")
	return k
}

// order returns the order that the flags describe, nil without flags.
func (k *closeFlags) order(changed func(string) bool) (*client.CloseOrder, error) {
	if !changed("close") {
		if changed("close-rate") {
			return nil, usageError("--close-rate needs --close")
		}
		return nil, nil
	}
	return &client.CloseOrder{Mode: k.mode, PerSecond: k.rate}, nil
}

// closeOrder writes the order that a record holds.
func closeOrder(o *client.CloseOrder) string {
	switch {
	case o == nil:
		return ""
	case o.PerSecond == 0:
		return o.Mode
	}
	return fmt.Sprintf("%s, %d per second", o.Mode, o.PerSecond)
}
