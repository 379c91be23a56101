// Package autotls connects the certificate authority of package invite to a gateway. [Setup] obtains the gateway's
// certificate before the gateway starts. [Service] renews it, and answers the admin API's requests about invites.
package autotls

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/node/invite"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

// InviteVariable is the environment variable that holds an invite.
const InviteVariable = "TURNOUT_INVITE"

const (
	maxInviteBytes = 16 << 10
	// fileName, in the data directory, has the name in the certificate. It outlives a replaced authority, because the
	// other gateways accept this one under no other name.
	fileName = "gateway-name"
)

// Setup points to the parts of a gateway's configuration that peer.auto_tls fills in.
type Setup struct {
	DataDir string
	Name    *string
	Peer    *peer.Config
}

// findInvite returns the value of InviteVariable. An empty one counts as set: the command that should have filled it
// has failed, and the gateway must not found a cluster of its own instead.
func findInvite(environ []string) (text string, set bool) {
	for _, kv := range environ {
		if text, ok := strings.CutPrefix(kv, InviteVariable+"="); ok {
			return text, true
		}
	}
	return "", false
}

// IsImplied reports whether peer.auto_tls is on without being set: there is an invite, or a certificate from an
// earlier start that peer.tls does not replace.
func (s Setup) IsImplied(environ []string) bool {
	_, invited := findInvite(environ)
	_, err := os.Stat(invite.DirIn(s.DataDir).Files().CertFile)
	return invited || s.Peer.InviteFile != "" || err == nil && !s.Peer.TLS.Enabled()
}

// Prepare obtains a certificate at the first start, and writes its name, files and addresses into the configuration.
func (s Setup) Prepare(ctx context.Context, environ []string) error {
	if !s.Peer.AutoTLS {
		return nil
	}
	dir := invite.DirIn(s.DataDir)
	token, tokenErr := s.readInvite(environ) // with a certificate, the invite may be gone
	certificate, err := dir.Certificate()
	if errors.Is(err, fs.ErrNotExist) {
		if tokenErr != nil {
			return tokenErr
		}
		if err := s.obtainCertificate(ctx, dir, token); err != nil {
			return err
		}
		certificate, err = dir.Certificate()
	}
	switch {
	case err != nil:
		return fmt.Errorf("read certificate: %w", err)
	case token != nil && dir.HasOtherAuthority(*token):
		return fmt.Errorf("the invite is from another authority than the certificate in %s: start without the invite, "+
			"use another data directory, or move %[1]s aside if the installation's authority was replaced", dir)
	case s.isNamedAfterHost():
		*s.Name = certificate.Subject.CommonName
	case !strings.EqualFold(*s.Name, certificate.Subject.CommonName):
		return fmt.Errorf("name: must be %s, as in the certificate in %s", certificate.Subject.CommonName, dir)
	}
	if s.readStoredName() != certificate.Subject.CommonName {
		err := durable.WriteFile(filepath.Join(s.DataDir, fileName), []byte(certificate.Subject.CommonName+"\n"))
		if err != nil {
			return err
		}
	}
	seed, err := dir.Seed()
	if err != nil {
		return err
	}
	s.Peer.AutoTLS, s.Peer.TLS, s.Peer.GossipKeysFile = false, dir.Files(), dir.GossipKeysFile()
	return derivePeerAddresses(s.Peer, seed)
}

// RefuseOtherInvite stops a start with an invite that the data directory did not come from. The directory is then
// probably a copy, and the gateway would run under the id of its original. It must precede [Setup.Prepare].
func (s Setup) RefuseOtherInvite(ctx context.Context, environ []string) error {
	dir := invite.DirIn(s.DataDir)
	token, _ := s.readInvite(environ) // Prepare reports an invite that is needed and unreadable
	certificate, err := dir.Certificate()
	if token == nil || err != nil || dir.HasOtherAuthority(*token) || !dir.HasOtherOrigin(ctx, *token) {
		return nil
	}
	return fmt.Errorf("%s holds the data of gateway %s, which did not join with this invite: if this host is a clone, "+
		"move the directory aside and start again to join as a new gateway; if it is %[2]s, start without the invite",
		s.DataDir, certificate.Subject.CommonName)
}

// LacksCertificate reports whether [Setup.Prepare] would redeem an invite or create an authority.
func (s Setup) LacksCertificate() bool {
	_, err := invite.DirIn(s.DataDir).Certificate()
	return s.Peer.AutoTLS && errors.Is(err, fs.ErrNotExist)
}

// readStoredName returns the content of fileName, empty if there is none.
func (s Setup) readStoredName() string {
	text, _ := os.ReadFile(filepath.Join(s.DataDir, fileName))
	return strings.TrimSpace(string(text))
}

// isNamedAfterHost reports whether the name is the default, which may be adapted to fit into a certificate.
func (s Setup) isNamedAfterHost() bool {
	host, _ := os.Hostname()
	return *s.Name == host
}

// readInvite returns nil if no invite is configured.
func (s Setup) readInvite(environ []string) (*invite.Token, error) {
	text, set := findInvite(environ)
	source := InviteVariable
	if s.Peer.InviteFile != "" {
		if _, err := invite.ParseToken([]byte(s.Peer.InviteFile)); err == nil {
			return nil, errors.New("--invite-file: must name a file; pass the invite itself in " + InviteVariable)
		}
		content, err := durable.ReadFile(s.Peer.InviteFile, maxInviteBytes)
		if err != nil {
			return nil, fmt.Errorf("read invite: %w", err)
		}
		text, source = string(content), s.Peer.InviteFile
	} else if !set {
		return nil, nil
	}
	token, err := invite.ParseToken([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", source, err)
	}
	return &token, nil
}

func (s Setup) obtainCertificate(ctx context.Context, dir invite.Dir, token *invite.Token) (err error) {
	who := invite.Applicant{Name: credentials.HostLabel(*s.Name), AnyName: s.isNamedAfterHost()}
	if _, ok := credentials.Label(*s.Name); !ok && !who.AnyName {
		return fmt.Errorf("name: is part of the gateway's certificate and must be a DNS label, such as %s", who.Name)
	}
	if err := datadir.Make(s.DataDir); err != nil {
		return err
	}
	if who.ID, err = datadir.LoadGatewayID(s.DataDir); err != nil {
		return err
	}
	if who.Cluster, err = datadir.ReadID(filepath.Join(s.DataDir, datadir.FileClusterID)); err != nil {
		return err
	}
	if stored := s.readStoredName(); stored != "" && who.Cluster != "" {
		who.Name = stored
	}
	switch {
	case token != nil:
		return dir.Redeem(ctx, *token, who)
	case who.Cluster == "" && (len(s.Peer.Join) > 0 || s.Peer.Expect > 1):
		return errors.New("peer.auto_tls: the first gateway starts alone, without join and expect; " +
			"each further one needs an invite from turnout gateway invite")
	}
	return dir.CreateAuthority(who.ID, who.Name)
}

// derivePeerAddresses replaces the defaults, which no other host can reach. An invited gateway listens on the address
// from which it reaches the seed, and gossip takes the port after the peer port.
func derivePeerAddresses(c *peer.Config, seed string) error {
	defaults := peer.DefaultConfig()
	if seed != "" && !slices.Contains(c.Join, seed) {
		c.Join = append(slices.Clone(c.Join), seed)
	}
	if seed != "" && c.Address == defaults.Address {
		route, err := net.Dial("udp", seed) // sends nothing
		if err != nil {
			return fmt.Errorf("find own address: %w; set it with --peer", err)
		}
		defer route.Close()
		host, _, _ := net.SplitHostPort(route.LocalAddr().String())
		c.Address = net.JoinHostPort(host, strconv.Itoa(peer.DefaultPort))
	}
	if c.GossipAddress == defaults.GossipAddress {
		c.GossipAddress = incrementPort(c.Address)
		if c.Advertise != "" && c.GossipAdvertise == "" {
			c.GossipAdvertise = incrementPort(c.Advertise)
		}
	}
	return nil
}

// incrementPort adds one to the port of a valid address. Port 0, any free one, stays.
func incrementPort(address string) string {
	host, text, _ := net.SplitHostPort(address)
	if port, _ := strconv.Atoi(text); port != 0 {
		return net.JoinHostPort(host, strconv.Itoa(port+1))
	}
	return address
}
