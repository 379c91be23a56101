package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

func (a *app) healthCommand() *cobra.Command {
	var ready, fleet bool
	c := &cobra.Command{
		Use: "health", Short: "Check whether a gateway answers, for container health checks", Args: cobra.NoArgs,
		Long: `Check whether a gateway answers, or with --ready whether it is ready for devices. The exit code is 0 if so.
It needs no token.

With --fleet, check all gateways and clusters, and list what needs attention. This needs the role read. The
exit code is 0 only for "healthy". "unhealthy" means that an alarm is on. "degraded" means that none is, but
a gateway does not answer, a node is unusable, or discovery has a problem.`,
	}
	c.Flags().BoolVar(&ready, "ready", false, "check whether the gateway is ready for devices")
	c.Flags().BoolVar(&fleet, "fleet", false, "check all gateways and broker clusters")
	c.MarkFlagsMutuallyExclusive("ready", "fleet")
	a.connectionFlags(c)
	a.outputFlag(c)
	c.RunE = a.verb(func(ctx context.Context, _ []string) error {
		cl, err := a.connect(fleet)
		if err != nil {
			return err
		}
		defer cl.Close()
		if fleet {
			return a.checkFleet(ctx, cl)
		}
		if !ready {
			if err := cl.Health(ctx); err != nil {
				return err
			}
			if a.output == outputJSON {
				return a.printJSON(map[string]string{"status": "ok"})
			}
			_, err = fmt.Fprintln(a.stdout, "healthy")
			return err
		}
		r, err := cl.Ready(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			if err := a.printJSON(r); err != nil {
				return err
			}
		}
		if !r.Ready {
			return errors.New("not ready: " + strings.Join(r.Reasons, "; "))
		}
		if a.output == outputTable {
			_, err = fmt.Fprintln(a.stdout, "ready")
		}
		return err
	})
	return c
}
