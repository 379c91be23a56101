package node

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/invite"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const (
	// The delay between attempts to renew doubles from the first to the last.
	firstRenewDelay = time.Second
	lastRenewDelay  = time.Hour
)

// invites connects package invite with the peer and the admin API.
type invites struct {
	dir       invite.Dir        // empty without peer.auto_tls
	authority *invite.Authority // nil unless this gateway has its key
	name      string
	tables    *fsm.Tables
	peer      *peer.Resumable // set before the peer opens
	log       *slog.Logger
}

func newInvites(c *Config, tables *fsm.Tables, log *slog.Logger) *invites {
	v := &invites{name: c.Name, tables: tables, log: log}
	if dir := invite.DirIn(c.DataDir); c.Peer.TLS == dir.Files() {
		v.dir = dir
		var err error
		v.authority, err = dir.OpenAuthority(v.describeCluster, time.Now, log)
		if err == nil {
			v.authority.CheckIssuer, v.authority.IsRemoved = v.checkIssuer, v.isRemoved
			log.Info("this gateway holds the cluster's authority", "dir", dir)
		} else if !errors.Is(err, fs.ErrNotExist) { // devices do not depend on it
			log.Error("the authority is unusable, so invites and renewals fail", "error", err)
		}
	}
	return v
}

// guests returns the authority's service on the peer port, nil on the other gateways.
func (v *invites) guests() *peer.Guests {
	if v.authority == nil {
		return nil
	}
	return &peer.Guests{ServerName: invite.ServerName, TLS: v.authority.TLSConfig(), Serve: v.authority.Serve}
}

// describeCluster lists this gateway first, even before the roster has it.
func (v *invites) describeCluster() invite.Cluster {
	c := invite.Cluster{
		ID: v.peer.ClusterID(), PeerAddress: v.peer.Addr(), GossipAddress: v.peer.GossipAddr(),
		Members: []invite.Member{{ID: v.peer.ID(), Name: v.name, Alive: true}},
	}
	for _, g := range v.tables.Topology().Gateways {
		if g.ID != v.peer.ID() {
			c.Members = append(c.Members, invite.Member{ID: g.ID, Name: g.Name, Alive: v.peer.Alive(g.ID)})
		}
	}
	return c
}

// isRemoved looks into the Raft configuration. A removal changes it first, and may be interrupted before the roster.
func (v *invites) isRemoved(id fsm.GatewayID) bool {
	servers := v.peer.Status().Servers // empty until Raft runs
	return len(servers) > 0 && !slices.ContainsFunc(servers, func(s peer.Server) bool { return s.ID == id })
}

// keepRenewed renews this gateway's certificate until ctx ends.
func (v *invites) keepRenewed(ctx context.Context) {
	if v.dir == "" {
		return
	}
	for delay := firstRenewDelay; ; delay = min(2*delay, lastRenewDelay) {
		addresses := []string{v.peer.Addr()}
		for _, g := range v.tables.Topology().Gateways {
			if g.ID != v.peer.ID() {
				addresses = append(addresses, g.PeerAddress)
			}
		}
		renewed, err := v.dir.Renew(ctx, addresses, time.Now())
		if renewed {
			err = v.peer.Reload()
		}
		if err != nil && ctx.Err() == nil {
			v.log.Warn("peer certificate not renewed", "until", v.peer.CertificateEnd(), "error", err)
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return
		}
	}
}
