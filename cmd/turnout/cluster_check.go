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

// advisedFlags change what the channel must be allowed to do. They start a check too, but one that only warns.
var advisedFlags = []string{"carry-sessions", "topic", "reply-topic"}

// flagsOfFields has the fields of a cluster whose flag is not simply the field's name with hyphens.
var flagsOfFields = map[string]string{
	"addresses": "node", "management_urls": "management-url", "channel.kind": "channel", "channel.topic": "topic",
	"channel.reply_topic": "reply-topic", "channel.reply_credential": "reply-credential",
	"standby_after_seconds": "standby-after", "standby_return_seconds": "standby-return",
}

// findFlag returns the name of the flag that sets a field of a cluster, if there is such a flag.
func findFlag(field string) string {
	field, _, _ = strings.Cut(field, "[")
	if strings.HasPrefix(field, "addresses.") {
		field = "addresses"
	}
	return cmp.Or(flagsOfFields[field], strings.NewReplacer(".", "-", "_", "-").Replace(field))
}

// nameField returns the flag of the command that sets a field, or else the field.
func nameField(c *cobra.Command, field string) string {
	flag := findFlag(field)
	if c.Flags().Lookup(flag) == nil {
		return field
	}
	if _, item, ok := strings.Cut(field, "["); ok { // of a flag that is repeated
		flag += "[" + item
	}
	return "--" + flag
}

// nameFlags makes the refusal of a cluster's settings name flags instead of fields.
func nameFlags(c *cobra.Command, err error) error {
	if p, ok := errors.AsType[*client.Problem](err); ok {
		for i, e := range p.Errors {
			if field, ok := strings.CutPrefix(e.Location, "body."); ok {
				p.Errors[i].Location = "body." + nameField(c, field) // problemText leaves out the part of the request
			}
		}
	}
	return err
}

const forceClusterUsage = "also store the settings without testing them"

// checkSpec has the gateway test the settings and choose a missing driver.
// What may pass is a warning; what cannot work is an error.
func (a *app) checkSpec(ctx context.Context, c *cobra.Command, cl *client.Client, name string, spec *client.ClusterSpec) error {
	refuses := slices.ContainsFunc(checkedFlags, c.Flags().Changed)
	if !refuses && !slices.ContainsFunc(advisedFlags, c.Flags().Changed) {
		return nil
	}
	check, err := cl.CheckCluster(ctx, name, *spec)
	if err != nil {
		return nil // an older gateway cannot check; any other reason comes again with the write
	}
	spec.Driver = cmp.Or(spec.Driver, check.Driver)
	var wrong []string
	for _, f := range check.Findings {
		text := subject(c, f.Location, *spec) + f.Message
		if f.Wrong && refuses {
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
func subject(c *cobra.Command, location string, spec client.ClusterSpec) string {
	for i, u := range spec.ManagementURLs {
		if location == fmt.Sprintf("body.management_urls[%d]", i) {
			return u + ": "
		}
	}
	switch part := strings.TrimPrefix(location, "body."); part {
	case "body", "addresses": // the message names the node
		return ""
	default:
		return nameField(c, part) + ": "
	}
}
