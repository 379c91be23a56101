package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) tokenCommand() *cobra.Command {
	return group("token", "Bearer tokens of the admin API", a.tokenNew(), a.tokenShow())
}

func (a *app) tokenNew() *cobra.Command {
	var name, role string
	var clusters []string
	c := &cobra.Command{
		Use: "new", Short: "Create a token and the line for the tokens file of the gateways", Args: cobra.NoArgs,
		Long: `Create a random token. The first line of the output is the token, for the file in --token-file; it cannot be
shown again. The second line contains its hash, for the file in api.tokens_file on every gateway. The
command contacts no gateway.

With --clusters, the token can use only these commands, for the devices of those clusters:

  read      device list, get, log and route; session list and find
  operate   also device trace, command, block and unblock, and session close, each for one key
  admin     also device trace --payloads

If two customers use one key, each sees, commands and disconnects only its own device; for a token without a
limit, "device list" and commands mean the one recorded first. "device route" hides rules and moves.
Refusals that come before a cluster is chosen are not traced. "device log" shows them without user name and
address, and only if no other cluster has the key. Commands go only to the device's command topic, and their
IDs are separate from those of tokens with other limits. The token cannot trace applications, or block the
key of a connected or persistent one.

Upgrade all gateways first: a release without such limits refuses the whole tokens file.`,
		Example: `  turnout token new --name support --role operate --clusters west`,
	}
	c.Flags().StringVar(&name, "name", "", "`NAME` of the person or program that uses the token, for the audit log")
	choiceFlag(c, &role, "role", "", "what the token may do", "read", "operate", "admin")
	c.Flags().StringSliceVar(&clusters, "clusters", nil, "limit the token to the devices of the clusters with these `NAMES`, separated by commas")
	for _, flag := range []string{"name", "role"} {
		if err := c.MarkFlagRequired(flag); err != nil {
			panic("the flag was added above: " + err.Error())
		}
	}
	c.RunE = a.verb(func(context.Context, []string) error {
		if name == "" || !printable(name) {
			return usageError("--name must be printable text")
		}
		limit := ""
		if c.Flags().Changed("clusters") {
			valid := regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`) // as fsm.ClusterName
			if len(clusters) == 0 || slices.ContainsFunc(clusters, func(n string) bool { return !valid.MatchString(n) }) {
				return usageError("--clusters must be names of clusters, such as west,east")
			}
			limit = `, clusters: ["` + strings.Join(clusters, `", "`) + `"]`
		}
		token, err := newToken()
		if err != nil {
			return err
		}
		quoted, err := json.Marshal(name) // JSON text is YAML text
		if err != nil {
			return fmt.Errorf("make token: %w", err)
		}
		_, err = fmt.Fprintf(a.stdout, "%s\n- {name: %s, role: %s%s, sha256: %s}\n", token, quoted, role, limit, client.HashToken(token))
		return err
	})
	return c
}

func (a *app) tokenShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show", Short: "Show name and role of your token", Args: cobra.NoArgs,
		Long: "Show name and role of the token in --token-file, as the gateway knows it. A gateway without tokens lets everybody do everything.",
	}
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		t, err := cl.Token(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(t)
		}
		fields := []field{{"name", t.Name}, {"role", t.Role}}
		if t.Limits != nil {
			fields = append(fields, field{"clusters", strings.Join(t.Limits.Read, ", ")})
		}
		return a.printFields(fields)
	})
}

func newToken() (string, error) {
	var secret [32]byte
	if _, err := rand.Read(secret[:]); err != nil {
		return "", fmt.Errorf("make token: %w", err)
	}
	return "turnout_" + base64.RawURLEncoding.EncodeToString(secret[:]), nil
}
