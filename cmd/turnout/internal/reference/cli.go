package reference

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// commonFrom is the number of commands from which the page describes a flag only once.
const commonFrom = 20

// Flag is a flag as its help shows it.
type Flag struct{ Name, Shorthand, Value, Default, Usage string }

// Command is a CLI command with its own flags, and those that many commands have.
type Command struct {
	*cobra.Command
	Own, Common []Flag
}

// CommandList has all commands, and each common flag once.
type CommandList struct {
	All    []Command
	Common []Flag
}

// ListCommands walks the tree of commands.
func (p Product) ListCommands() (list CommandList) {
	commands, uses := flattenCommands(p.CLI), map[Flag]int{}
	for _, c := range commands {
		for _, f := range listFlags(c) {
			if uses[f]++; uses[f] == commonFrom {
				list.Common = append(list.Common, f)
			}
		}
	}
	for _, c := range commands {
		list.All = append(list.All, Command{
			Command: c,
			Own:     slices.DeleteFunc(listFlags(c), func(f Flag) bool { return uses[f] >= commonFrom }),
			Common:  slices.DeleteFunc(listFlags(c), func(f Flag) bool { return uses[f] < commonFrom }),
		})
	}
	return list
}

func flattenCommands(c *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{c}
	for _, child := range c.Commands() {
		if child.IsAvailableCommand() || child.IsAdditionalHelpTopicCommand() {
			all = append(all, flattenCommands(child)...)
		}
	}
	return all
}

func listFlags(c *cobra.Command) (flags []Flag) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		flag := Flag{Name: f.Name, Shorthand: f.Shorthand}
		flag.Value, flag.Usage = pflag.UnquoteUsage(f)
		if !slices.Contains([]string{"0", "0s", "false", "[]"}, f.DefValue) {
			flag.Default = f.DefValue
		}
		if !f.Hidden {
			flags = append(flags, flag)
		}
	})
	return flags
}
