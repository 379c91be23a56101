//go:build linux

package stand

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

const (
	// voters is how many gateways found the cluster, and how many of any number vote.
	voters = 3
	// beginners is how many gateways there are at the beginning, mostGateways how many there may be.
	beginners    = 5
	mostGateways = 7
	apiTimeout   = 5 * time.Second
)

// volumes are the kinds of the gateways' volumes, in order.
var volumes = [mostGateways]Volume{Small, Stubborn, Plain, Small, Stubborn, Plain, Plain}

// Gateway is one gateway of the stand.
type Gateway struct {
	Name    string
	Address string
	URL     string // of its admin API
	Client  *client.Client

	container *container
	volume    *volume
	delay     *child // while Delay works without netem
}

// newGateway writes the configuration of gateway n, counted from 1, and makes its volume and its container.
func (s *Stand) newGateway(n int) (*Gateway, error) {
	g := &Gateway{Name: gatewayName(n)}
	err := errors.Join(s.setAddress(g, s.address(10+n)), s.writeConfig(g))
	if err != nil {
		return nil, err
	}
	kind := volumes[n-1]
	if kind == Stubborn && s.missing[needFUSE] != "" {
		kind = Plain
	}
	if g.volume, err = newVolume(kind, filepath.Join(s.dir, "data"), g.Name, s.options.Host); err != nil {
		return nil, fmt.Errorf("volume of %s: %w", g.Name, err)
	}
	g.container = &container{
		name: g.Name, address: g.Address, network: s.network, image: s.options.Turnout,
		env:     []string{credentialName + "=" + credential},
		mounts:  []string{g.volume.at + ":" + dataDir, filepath.Join(s.dir, "config") + ":/config:ro"},
		command: []string{"serve", "--config", "/config/" + g.Name + ".yaml"},
	}
	return g, nil
}

// Kill ends gateways by SIGKILL, all at once.
func (s *Stand) Kill(ctx context.Context, gateways ...*Gateway) error {
	return each(gateways, func(g *Gateway) error { return g.container.kill(ctx) })
}

// Start starts gateways, all at once.
func (s *Stand) Start(ctx context.Context, gateways ...*Gateway) error {
	return each(gateways, func(g *Gateway) error { return g.container.start(ctx) })
}

// Stop ends a gateway by SIGTERM and waits for its goodbye.
func (s *Stand) Stop(ctx context.Context, g *Gateway) error { return g.container.stop(ctx) }

// Pause freezes a gateway.
func (s *Stand) Pause(ctx context.Context, g *Gateway) error { return g.container.do(ctx, "pause") }

// Unpause lets a frozen gateway go on.
func (s *Stand) Unpause(ctx context.Context, g *Gateway) error { return g.container.do(ctx, "unpause") }

// Wipe removes the data of a gateway, which must not run.
func (s *Stand) Wipe(g *Gateway) error { return g.volume.wipe() }

// OnVolume returns the gateways with volumes of a kind.
func (s *Stand) OnVolume(kind Volume) []*Gateway {
	var out []*Gateway
	for _, g := range s.Gateways {
		if g.volume.kind == kind {
			out = append(out, g)
		}
	}
	return out
}

// Fill takes all the room on the volume of a gateway, Free gives it back.
func (s *Stand) Fill(g *Gateway) error { return g.volume.fill() }

// Free gives back what Fill took.
func (s *Stand) Free(g *Gateway) error { return g.volume.free() }

// Sync says how fsync on the gateway's volume behaves: "fine", "slow 200ms" or "hang".
func (s *Stand) Sync(g *Gateway, how string) error { return g.volume.disk.tell(how) }

// AddGateways starts two more gateways and waits until they serve.
func (s *Stand) AddGateways(ctx context.Context) error {
	for n := len(s.Gateways) + 1; n <= mostGateways; n++ {
		g := s.spare[n]
		if g == nil {
			var err error
			if g, err = s.newGateway(n); err != nil {
				return err
			}
			if err := g.container.create(ctx); err != nil {
				return err
			}
			s.spare[n] = g
		}
		if err := s.Start(ctx, g); err != nil {
			return err
		}
		s.Gateways = append(s.Gateways, g)
	}
	return s.Settle(ctx)
}

// RemoveGateways stops the gateways beyond the first five, takes them out of the cluster and removes their data.
func (s *Stand) RemoveGateways(ctx context.Context) error {
	extra := s.Gateways[beginners:]
	s.Gateways = s.Gateways[:beginners:beginners]
	var ids []string
	for _, g := range extra {
		status, err := g.Client.Status(ctx)
		if err != nil {
			return fmt.Errorf("id of %s: %w", g.Name, err)
		}
		ids = append(ids, status.ID)
	}
	err := each(extra, func(g *Gateway) error { return s.Stop(ctx, g) })
	for _, id := range ids {
		err = errors.Join(err, s.takeOff(ctx, id))
	}
	for _, g := range extra {
		err = errors.Join(err, g.volume.wipe())
	}
	return err
}

// takeOff removes a gateway that has ended from the cluster.
func (s *Stand) takeOff(ctx context.Context, id string) error {
	asked := false
	return s.retry(ctx, "remove "+id, func(c *client.Client) error {
		_, err := c.DeleteGateway(ctx, id, false, client.WriteOptions{})
		var problem *client.Problem
		if asked && errors.As(err, &problem) && problem.Code == client.CodeNotFound { // the answer to an earlier try was lost
			return nil
		}
		asked = true
		return err
	})
}

// Retire has a gateway leave for good, as an operator does it: drained, taken out of the cluster, its data gone. It returns when the others are well
// without it. Start brings an empty one in its place.
func (s *Stand) Retire(ctx context.Context, g *Gateway) error {
	status, err := g.Client.Status(ctx)
	if err != nil {
		return fmt.Errorf("id of %s: %w", g.Name, err)
	}
	if _, err := g.Client.DrainGateway(ctx, status.ID); err != nil {
		return fmt.Errorf("drain %s: %w", g.Name, err)
	}
	if err := errors.Join(g.container.do(ctx, "wait"), s.takeOff(ctx, status.ID), g.volume.wipe()); err != nil {
		return err
	}
	return s.settle(ctx, slices.DeleteFunc(slices.Clone(s.Gateways), func(other *Gateway) bool { return other == g }))
}
