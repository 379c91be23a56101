package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// checkedFlags are the flags that say how gateways reach the brokers. Other changes are stored without a check, so that a broker that is down does not
// stand in their way.
var checkedFlags = []string{
	"driver", "management-url", "url", "management-ca", "credential", "node", "port", "channel", "channel-url", "channel-credential",
	"channel-ca", "reply-credential",
	"tls", "tls-server-name", "tls-ca", "tls-insecure", "tls-cert", "tls-key", "proxy-protocol", "sharing",
}

func addForceFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("force", false, "store the settings without testing them")
}

// checkSpec has the gateway test the settings and choose a missing driver.
// What may pass is a warning; what cannot work is an error.
func (a *app) checkSpec(ctx context.Context, c *cobra.Command, cl *client.Client, name string, spec *client.ClusterSpec) error {
	if !slices.ContainsFunc(checkedFlags, c.Flags().Changed) {
		return nil
	}
	check, err := cl.CheckCluster(ctx, name, *spec)
	if err != nil {
		return nil // an older gateway cannot check; any other reason comes again with the write
	}
	spec.Driver = cmp.Or(spec.Driver, check.Driver)
	var wrong []string
	for _, f := range check.Findings {
		text := subject(f.Location, *spec) + f.Message
		if f.Wrong {
			wrong = append(wrong, text)
		} else {
			fmt.Fprintf(a.stderr, "turnout: cluster %s: warning: %s\n", c.Name(), oneLine(text))
		}
	}
	if len(wrong) > 0 {
		return errors.New(strings.Join(wrong, "; ") + "; nothing was stored; --force stores it anyway")
	}
	return nil
}

// subject names the part of the settings that a finding is about, in the words of the command line.
func subject(location string, spec client.ClusterSpec) string {
	for i, u := range spec.ManagementURLs {
		if location == fmt.Sprintf("body.management_urls[%d]", i) {
			return u + ": "
		}
	}
	switch part := strings.TrimPrefix(location, "body."); part {
	case "body", "addresses": // the message names the node
		return ""
	default:
		return "--" + strings.NewReplacer(".", "-", "_", "-").Replace(part) + ": "
	}
}
