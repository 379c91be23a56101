package main

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"github.com/turnout-mqtt/turnout/node"
)

func (a *app) configCommand() *cobra.Command {
	check := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check a configuration file without starting anything",
		Long: `Check a configuration file together with the environment, as serve reads them. The error for an unknown key names its line. It also reads
the certificates, keys and tokens that the file names, and tests that this user can write to backup.dir; --files=false leaves that out, for a
check on another machine. Without FILE, it checks the file in TURNOUT_CONFIG.`,
		Args: cobra.MaximumNArgs(1),
	}
	files := check.Flags().Bool("files", true, "also read the files that the configuration names")
	check.RunE = a.verb(func(_ context.Context, args []string) error {
		file := a.configFile(args)
		if file == "" {
			return usageError("needs FILE or TURNOUT_CONFIG")
		}
		cfg, err := node.Load(file, a.environ)
		for _, text := range cfg.MissingValues() {
			fmt.Fprintln(a.stderr, "turnout: config check: warning:", text)
		}
		if err == nil && *files {
			err = cfg.CheckFiles()
			for _, text := range cfg.Warnings() {
				fmt.Fprintln(a.stderr, "turnout: config check: warning:", text)
			}
		}
		if err != nil {
			return err
		}
		if text, err := os.ReadFile(file); err == nil && len(bytes.TrimSpace(text)) == 0 {
			fmt.Fprintln(a.stderr, "turnout: config check: the file is empty, so every key has its default")
		}
		_, err = fmt.Fprintln(a.stdout, "ok")
		return err
	})
	show := &cobra.Command{
		Use:   "show [FILE]",
		Short: "Print the configuration that serve would use",
		Long: `Print the configuration that serve would use. The file overrides the defaults, and the environment overrides the file. The output has no
secrets, because the configuration only names the files that contain them. Without FILE, it reads the file in TURNOUT_CONFIG, if that is set.`,
		Args: cobra.MaximumNArgs(1),
	}
	show.RunE = a.verb(func(_ context.Context, args []string) error {
		cfg, err := node.Load(a.configFile(args), a.environ)
		if err != nil {
			return err
		}
		var doc yaml.Node
		if err := doc.Encode(cfg); err != nil {
			return fmt.Errorf("print configuration: %w", err)
		}
		dropEmptyKeys(&doc)
		for _, text := range cfg.MissingValues() {
			fmt.Fprintln(a.stderr, "turnout: config show: warning:", text)
		}
		e := yaml.NewEncoder(a.stdout)
		e.SetIndent(2)
		if err := e.Encode(&doc); err != nil {
			return fmt.Errorf("print configuration: %w", err)
		}
		return e.Close()
	})
	return group("config", "Check and show the configuration of a gateway", check, show)
}

func (a *app) configFile(args []string) string {
	if len(args) == 1 {
		return args[0]
	}
	return a.getenv("TURNOUT_CONFIG")
}

// dropEmptyKeys removes the keys without a value, so that a gateway can use the output without an alarm.
func dropEmptyKeys(n *yaml.Node) {
	var kept []*yaml.Node
	for i, child := range n.Content {
		dropEmptyKeys(child)
		empty := child.ShortTag() == "!!null" || child.Value == "" && len(child.Content) == 0
		if n.Kind == yaml.MappingNode && i%2 == 1 && empty {
			kept = kept[:len(kept)-1]
		} else {
			kept = append(kept, child)
		}
	}
	n.Content = kept
}
