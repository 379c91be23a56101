package autotls

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/invite"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const (
	// The delay between attempts to renew doubles from the first to the last.
	firstRenewDelay = time.Second
	lastRenewDelay  = time.Hour
)

// Service connects package invite with the peer and the admin API.
type Service struct {
	dir       invite.Dir        // empty without peer.auto_tls
	authority *invite.Authority // nil unless this gateway has its key
	name      string
	tables    *fsm.Tables
	peer      *peer.Resumable
	log       *slog.Logger
}

// NewService opens the authority if this gateway has its key, and serves it on the peer port.
func NewService(setup Setup, tables *fsm.Tables, p *peer.Resumable, mux rpc.Mux, log *slog.Logger) *Service {
	s := &Service{name: *setup.Name, tables: tables, peer: p, log: log}
	s.serveCalls(mux)
	dir := invite.DirIn(setup.DataDir)
	if setup.Peer.TLS != dir.Files() {
		return s
	}
	var err error
	s.dir = dir
	if s.authority, err = dir.OpenAuthority(s.describeCluster, time.Now, log); err == nil {
		s.authority.CheckIssuer, s.authority.IsRemoved = s.checkIssuer, s.isRemoved
		p.ServeGuests(&peer.Guests{ServerName: invite.ServerName, TLS: s.authority.TLSConfig(), Serve: s.authority.Serve})
		log.Info("this gateway holds the cluster's authority", "dir", dir)
	} else if !errors.Is(err, fs.ErrNotExist) { // devices do not depend on it
		log.Error("the authority is unusable, so invites and renewals fail", "error", err)
	}
	return s
}

// describeCluster lists this gateway first, even before the roster has it.
func (s *Service) describeCluster() invite.Cluster {
	c := invite.Cluster{
		ID: s.peer.ClusterID(), PeerAddress: s.peer.Addr(), GossipAddress: s.peer.GossipAddr(),
		Members: []invite.Member{{ID: s.peer.ID(), Name: s.name, Alive: true}},
	}
	for _, g := range s.tables.Topology().Gateways {
		if g.ID != s.peer.ID() {
			c.Members = append(c.Members, invite.Member{ID: g.ID, Name: g.Name, Alive: s.peer.Alive(g.ID)})
		}
	}
	return c
}

// isRemoved looks into the Raft configuration. A removal changes it first, and may be interrupted before the roster.
func (s *Service) isRemoved(id fsm.GatewayID) bool {
	servers := s.peer.Status().Servers // empty until Raft runs
	return len(servers) > 0 && !slices.ContainsFunc(servers, func(m peer.Server) bool { return m.ID == id })
}

// KeepRenewed renews this gateway's certificate until ctx ends.
func (s *Service) KeepRenewed(ctx context.Context) {
	if s.dir == "" {
		return
	}
	for delay := firstRenewDelay; ; delay = min(2*delay, lastRenewDelay) {
		addresses := []string{s.peer.Addr()}
		for _, g := range s.tables.Topology().Gateways {
			if g.ID != s.peer.ID() {
				addresses = append(addresses, g.PeerAddress)
			}
		}
		renewed, err := s.dir.Renew(ctx, addresses, time.Now())
		if renewed {
			err = s.peer.Reload()
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn("peer certificate not renewed", "until", s.peer.CertificateEnd(), "error", err)
		}
		if !sleep.For(ctx, delay) {
			return
		}
	}
}
