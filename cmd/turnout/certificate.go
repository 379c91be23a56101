package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) gatewayCertificates() *cobra.Command {
	c := &cobra.Command{Use: "certificates", Short: "List the certificates that the gateways use, the first to expire first", Args: cobra.NoArgs}
	c.Long = `List the certificates of all gateways, and their CAs for devices and brokers, the first to expire first.`
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		list, err := cl.Certificates(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(list)
		}
		var rows [][]string
		for _, x := range list.Items {
			rows = append(rows, []string{x.NotAfter.Format(time.RFC3339), gatewayLabel(x.GatewayName, x.Gateway), x.Use, x.File, x.Subject})
		}
		if err := a.printTable("gateway certificates", []string{"EXPIRES", "GATEWAY", "USE", "FILE", "SUBJECT"}, rows, "SUBJECT", "FILE"); err != nil {
			return err
		}
		a.warnMissing(ctx, cl, "gateway certificates", list.Missing)
		return nil
	})
}
