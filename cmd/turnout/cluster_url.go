package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// renameLeadingURL makes --url name the gateway wherever it stands before the verb, as in "turnout --url X cluster set".
// After the verbs that have --gateway-url, it names the brokers' management API.
func renameLeadingURL(root *cobra.Command, args []string) []string {
	verb, _, err := root.Find(args)
	if err != nil || verb.Flags().Lookup("gateway-url") == nil {
		return args
	}
	args = slices.Clone(args)
	for i, arg := range args {
		if found, _, _ := root.Find(args[:i]); found == verb {
			break
		}
		if arg == "--url" || strings.HasPrefix(arg, "--url=") {
			args[i] = "--gateway-url" + strings.TrimPrefix(arg, "--url")
		}
	}
	return args
}
