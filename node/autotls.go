package node

import (
	"context"

	"github.com/turnout-mqtt/turnout/node/internal/autotls"
)

// InviteVariable holds an invite. It is no configuration key, because the configuration has no secrets.
const InviteVariable = autotls.InviteVariable

func (c *Config) newTLSSetup() autotls.Setup {
	return autotls.Setup{DataDir: c.DataDir, Name: &c.Name, Peer: &c.Peer}
}

// PrepareTLS turns peer.auto_tls into ordinary files and addresses, and must precede [New]. At the first start it
// redeems the invite, or creates the authority if there is no invite. environ is the one given to [Load].
func (c *Config) PrepareTLS(ctx context.Context, environ []string) error {
	return c.newTLSSetup().Prepare(ctx, environ)
}

// RefuseOtherInvite stops a start with an invite that the data directory did not come from. It must precede
// [Config.PrepareTLS].
func (c *Config) RefuseOtherInvite(ctx context.Context, environ []string) error {
	return c.newTLSSetup().RefuseOtherInvite(ctx, environ)
}

// LacksCertificate reports whether [Config.PrepareTLS] would redeem an invite or create an authority.
func (c *Config) LacksCertificate() bool { return c.newTLSSetup().LacksCertificate() }
