package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// deviceLimitFlags are the limits for each device of a cluster or rule.
type deviceLimitFlags client.DeviceLimits

// add declares the flags. zero says what a rate of 0 means.
func (k *deviceLimitFlags) add(c *cobra.Command, zero string) {
	f := c.Flags()
	f.Uint32Var(&k.ConnectsPerMinute, "device-connects-per-minute", 0,
		"maximum `NUMBER` of connects of one device per minute at each gateway; 0 means "+zero)
	f.Uint32Var(&k.MessagesPerSecond, "device-messages-per-second", 0,
		"maximum `NUMBER` of messages from one device per second; 0 means "+zero)
	f.Uint32Var(&k.BytesPerSecond, "device-bytes-per-second", 0,
		"maximum `NUMBER` of bytes from one device per second; 0 means "+zero)
	f.Uint32Var(&k.BurstSeconds, "device-burst-seconds", 0,
		"a quiet device may spend this `NUMBER` of seconds of its limits at once; 120 unless set")
	choiceFlag(c, &k.Mode, "device-limit-mode", "",
		"slow a device down at its limits (the default), only report it, or do neither", "", "slow", "report", "off")
}

// layOver writes the flags that were given into limits.
func (k *deviceLimitFlags) layOver(limits *client.DeviceLimits, changed func(string) bool) {
	if changed("device-connects-per-minute") {
		limits.ConnectsPerMinute = k.ConnectsPerMinute
	}
	if changed("device-messages-per-second") {
		limits.MessagesPerSecond = k.MessagesPerSecond
	}
	if changed("device-bytes-per-second") {
		limits.BytesPerSecond = k.BytesPerSecond
	}
	if changed("device-burst-seconds") {
		limits.BurstSeconds = k.BurstSeconds
	}
	if changed("device-limit-mode") {
		limits.Mode = k.Mode
	}
}

// listLimitFields shows the limits that are set.
func listLimitFields(l client.DeviceLimits) []field {
	var parts []string
	addNumber := func(format string, n uint32) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf(format, n))
		}
	}
	addNumber("%d connects/min", l.ConnectsPerMinute)
	addNumber("%d messages/s", l.MessagesPerSecond)
	addNumber("%d bytes/s", l.BytesPerSecond)
	addNumber("burst %d s", l.BurstSeconds)
	if l.Mode != "" {
		parts = append(parts, "mode "+l.Mode)
	}
	if len(parts) == 0 {
		return nil
	}
	return []field{{"device limits", strings.Join(parts, ", ")}}
}

func (a *app) deviceOffenders() *cobra.Command {
	c := &cobra.Command{
		Use: "offenders", Short: "List the devices above their limits, the worst first", Args: cobra.NoArgs,
		Long: deviceOffendersHelp,
	}
	cluster := c.Flags().String("cluster", "", "only devices of this `CLUSTER`")
	limit := c.Flags().Int("limit", 20, "at most `NUMBER` rows, up to 1000")
	registerClusterFlag(a, c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		if *limit < 1 {
			return usageError("--limit must be at least 1")
		}
		list, err := cl.Offenders(ctx, *cluster, *limit)
		if p, ok := errors.AsType[*client.Problem](err); ok && p.Code == client.CodeNotFound {
			return errors.New("this gateway runs an older release without limits per device; use an upgraded one")
		}
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(list)
		}
		defer a.warnMissing(ctx, cl, "device offenders", list.Missing)
		return a.printOffenders(&list)
	})
}

func (a *app) printOffenders(list *client.OffenderList) error {
	var rows [][]string
	for _, o := range list.Items {
		rows = append(rows, []string{
			cmp.Or(o.Key, o.ClientID), o.Limit, o.Action, number(o.Count), (time.Duration(o.Seconds) * time.Second).String(),
			o.Cluster, strings.Join(o.Addresses, ","), o.Last.Format(time.RFC3339),
		})
	}
	if more := list.Total - len(rows); more > 0 {
		defer fmt.Fprintf(a.stderr, "turnout: device offenders: %d more; raise --limit to see them\n", more)
	}
	header := []string{"KEY", "LIMIT", "ACTION", "COUNT", "FOR", "CLUSTER", "FROM", "LAST"}
	return a.printTable("device offenders", header, rows, "LAST", "CLUSTER")
}
