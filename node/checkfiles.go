package node

import (
	"errors"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/registry"
	"github.com/turnout-mqtt/turnout/node/webhook"
	"github.com/turnout-mqtt/turnout/proxy"
)

// CheckFiles reads the certificates, keys, authorities, revocation lists, tokens and secrets that the configuration names, as a gateway does at its start. The error
// names all that it would refuse, a line each. It also tests the directory for scheduled backups. The configuration must be valid.
func (c *Config) CheckFiles() error {
	return c.locate(errors.Join(proxy.CheckFiles(c.Config), api.CheckFiles(c.API), peer.CheckFiles(c.Peer, c.Name), webhook.CheckFiles(c.Webhook), registry.CheckFiles(c.Registry),
		c.Backup.CheckDir()))
}

// Warnings returns what is allowed, but probably a mistake, in the files that the configuration names.
func (c *Config) Warnings() []string {
	return append(webhook.Warnings(c.Webhook), registry.Warnings(c.Registry)...)
}
