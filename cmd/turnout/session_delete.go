package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) sessionDelete() *cobra.Command {
	var cluster string
	c := &cobra.Command{
		Use: "delete KEY --from CLUSTER", Short: "Delete the session that an EMQX cluster keeps for a device which has moved away", Args: cobra.ExactArgs(1),
		Long: `Delete the session that an EMQX cluster keeps for a device which has moved to another cluster, with its subscriptions and queued messages.
The device must be connected to its new cluster. Its session there is not touched.

The device must no longer belong to the old cluster. Brokers identify sessions only by client identifier, so the gateway
refuses if the session could be another device's:

  - a client is connected to it;
  - the identity template has {username}, and the session has another user name;
  - another tenant's device with the same key is recorded there;
  - the template has {certificate_cn} or {password_hmac}, and another record there fits the session's client identifier
    and user name.

The gateway cannot recognise an offline device without a record, except by the user name in the key.`,
		Example: "  turnout session delete meter-3 --from west",
	}
	c.Flags().StringVar(&cluster, "from", "", "`CLUSTER` that the device has left")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		if cluster == "" {
			return usageError("needs --from CLUSTER")
		}
		res, err := cl.DeleteStoredSession(ctx, args[0], cluster)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			err = a.printJSON(res)
		}
		switch {
		case err != nil:
			return err
		case res.Outcome == client.StoredSessionFailed:
			return fmt.Errorf("session not deleted: %s", cell(res.Detail))
		case a.output == outputJSON:
		case res.Outcome == client.StoredSessionDeleted:
			fmt.Fprintf(a.stdout, "%s deleted the session\n", cell(cluster))
		default:
			fmt.Fprintf(a.stdout, "%s has no session of this device\n", cell(cluster))
		}
		return nil
	})
}
