package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/node"
)

func (a *app) gatewayInitTLS() *cobra.Command {
	o := node.InitTLSOptions{}
	c := &cobra.Command{
		Use: "init-tls --dir DIR NAME...", Short: "Create the certificates and the gossip key for gateways", Args: cobra.MinimumNArgs(1),
		Long: `Create a certificate authority (CA), a certificate for each NAME, and a gossip key in a local directory.
NAME is the name in the gateway's configuration. The command contacts no gateway.

  ca.crt, gossip.keys  for every gateway. The CA is ECDSA P-256, lasts 10 years and signs only below peer.turnout
  NAME.crt, NAME.key   for that gateway alone
  ca.key               for no gateway. Keep it safe: anybody who has it can create a gateway

Run it again with the same directory to add gateways; the others need nothing new. Existing files stay as they are,
unless you add --renew.`,
	}
	c.Flags().StringVar(&o.Dir, "dir", "", "`DIR` for the files; created if it does not exist")
	c.Flags().IntVar(&o.Days, "days", node.DefaultCertificateDays, "number of days for which the certificates are valid")
	c.Flags().BoolVar(&o.Renew, "renew", false, "replace the certificates of the given gateways")
	if err := c.MarkFlagRequired("dir"); err != nil {
		panic("the flag was added above: " + err.Error())
	}
	c.RunE = a.verb(func(_ context.Context, names []string) error {
		if o.Days < 1 {
			return usageError("--days must be at least 1")
		}
		o.Names = names
		r, err := node.InitTLS(o)
		if err != nil {
			return err
		}
		return printInitTLS(a.stdout, r)
	})
	return c
}

// printInitTLS says what was made and what to write into the configuration of each gateway.
func printInitTLS(w io.Writer, r node.InitTLSResult) error {
	state := map[bool]string{true: "made", false: "kept"}
	fmt.Fprintf(w, "%s: %s\n%s: %s\n", r.CAFile, state[r.CAMade], r.GossipKeysFile, state[r.GossipKeysMade])
	for _, g := range r.Gateways {
		fmt.Fprintf(w, "%s: %s, valid until %s\n", g.CertFile, g.State, g.Until.UTC().Format(time.DateOnly))
	}
	for _, g := range r.Gateways {
		fmt.Fprintf(w, "\n# %s needs %s, %s, %s and %s, readable only by its user, and this configuration:\n", g.Name,
			filepath.Base(g.CertFile), filepath.Base(g.KeyFile), filepath.Base(r.CAFile), filepath.Base(r.GossipKeysFile))
		fmt.Fprintf(w, "name: %s\npeer:\n  tls: {cert_file: %s, key_file: %s, ca_file: %s}\n  gossip_keys_file: %s\n", quote(g.Name),
			quote(g.CertFile), quote(g.KeyFile), quote(r.CAFile), quote(r.GossipKeysFile))
	}
	_, err := fmt.Fprintf(w, "\n# do not copy %s to a gateway\n", r.CAKeyFile)
	return err
}

// quote writes text as JSON, which is YAML too.
func quote(text string) string {
	b, err := json.Marshal(text)
	if err != nil {
		panic("a string can always be written: " + err.Error())
	}
	return string(b)
}
