// Package gossip shows which gateways are up and what they say about themselves, as memberlist (the SWIM protocol) sees it.
//
// Everything here is a hint. Others use it to find gateways: where to dial, whom to ask for membership, what to show to operators. Nobody gains or
// loses a vote or a place in the cluster because of it.
//
// The package does not trust what it hears. It refuses gateways of another cluster and malformed announcements, and bounds connections, bytes and
// the number of gateways that it remembers. Without a key whoever reaches the port can pose as any gateway.
package gossip

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/liblog"
)

// label keeps gossip of other programs away. It is the same for all clusters: memberlist fixes it at the start, when a new gateway does not know its
// cluster yet.
const label = "turnout"

// Config is what a Gossip needs to start.
type Config struct {
	Life      context.Context // ends dials
	Address   string          // where to listen, "host:port" over UDP and TCP
	LastPort  int             // replaces port 0 in Address, if it is still free
	Advertise string          // how others reach it if not at Address, "host:port"
	Allow     []net.IPNet     // accept only traffic from these networks; empty for any
	Keys      [][]byte        // the first one encrypts; none for gossip without encryption
	Probe     time.Duration   // interval of failure detection
	Self      Info
	Cluster   func() string // the cluster that this gateway belongs to, empty for none
	Logger    *slog.Logger
}

// Gossip is this gateway among the others. Its methods may be called from any goroutine.
type Gossip struct {
	self      fsm.GatewayID
	list      *memberlist.Memberlist
	transport *transport // that of list
	address   string
	ring      *memberlist.Keyring // nil without encryption
	logger    *slog.Logger
	cluster   func() string

	own         atomic.Pointer[[]byte] // the encoded Info of this gateway
	changed     chan struct{}          // capacity 1
	undecrypted atomic.Uint64

	stop     context.CancelFunc // ends repeatLost
	repeater sync.WaitGroup

	announcing sync.Mutex // one announcement at a time; taken alone, and held while calling memberlist

	mu        sync.Mutex // guards what follows; taken under memberlist's lock, so never held while calling memberlist
	seen      map[fsm.GatewayID]Member
	mismatch  time.Time           // of the last message that no key decrypts
	conflicts map[string]conflict // by id, at most maxConflicts
}

// Open listens and starts to gossip. Its errors name the keys of the configuration file.
func Open(c Config) (*Gossip, error) {
	g := &Gossip{
		self: c.Self.ID, logger: c.Logger.With("part", "gossip"), cluster: c.Cluster,
		changed: make(chan struct{}, 1), seen: map[fsm.GatewayID]Member{}, conflicts: map[string]conflict{},
	}
	encoded, err := c.Self.encode()
	if err != nil {
		return nil, err
	}
	g.own.Store(&encoded)
	if len(c.Keys) > 0 {
		if g.ring, err = memberlist.NewKeyring(c.Keys, c.Keys[0]); err != nil {
			return nil, fmt.Errorf("use gossip keys: %w", err)
		}
	}
	bind, err := net.ResolveTCPAddr("tcp", c.Address)
	if err != nil {
		return nil, fmt.Errorf("resolve gossip_address: %w", err)
	}
	host := "0.0.0.0"
	if bind.IP != nil {
		host = bind.IP.String()
	}
	lines := log.New(mismatchFilter{liblog.NewWriter(g.logger), g.noteMismatch}, "", 0)
	at := &memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: cmp.Or(bind.Port, c.LastPort), Logger: lines}
	if g.transport, err = listen(c.Life, at, c.Allow); err != nil && at.BindPort != bind.Port {
		at.BindPort = 0
		g.transport, err = listen(c.Life, at, c.Allow)
	}
	if err != nil {
		return nil, err
	}
	m, err := g.configure(c, host, lines)
	if err == nil {
		if g.list, err = memberlist.Create(m); err != nil {
			err = fmt.Errorf("start gossip: %w", err)
		}
	}
	if err != nil {
		return nil, errors.Join(err, g.transport.Shutdown())
	}
	ctx, stop := context.WithCancel(c.Life)
	g.stop = stop
	g.repeater.Go(func() { g.repeatLost(ctx, c.Probe) })
	return g, nil
}

// configure returns memberlist's configuration and finds out the address that others use.
func (g *Gossip) configure(c Config, host string, lines *log.Logger) (*memberlist.Config, error) {
	m := memberlist.DefaultLANConfig()
	m.Name = string(c.Self.ID)
	m.Label = label
	m.Transport = g.transport
	m.BindAddr, m.BindPort = host, g.transport.GetAutoBindPort()
	m.AdvertiseAddr, m.AdvertisePort = "", m.BindPort
	if c.Advertise != "" {
		a, err := net.ResolveTCPAddr("tcp", c.Advertise)
		if err != nil {
			return nil, fmt.Errorf("resolve gossip_advertise: %w", err)
		}
		m.AdvertiseAddr = a.IP.String()
		if a.Port != 0 {
			m.AdvertisePort = a.Port
		}
	}
	ip, port, err := g.transport.FinalAdvertiseAddr(m.AdvertiseAddr, m.AdvertisePort)
	if err != nil {
		return nil, fmt.Errorf("resolve gossip address: %w; write gossip_advertise", err)
	}
	g.address = net.JoinHostPort(ip.String(), strconv.Itoa(port))
	if !allows(c.Allow, ip) {
		return nil, fmt.Errorf("gossip_allow: does not hold %s, this gateway's own address", ip)
	}
	m.CIDRsAllowed = c.Allow
	m.Keyring = g.ring
	m.GossipVerifyIncoming, m.GossipVerifyOutgoing = true, true
	m.TCPTimeout = 5 * time.Second
	m.ProbeInterval, m.ProbeTimeout = c.Probe, c.Probe/2
	m.GossipInterval = c.Probe / 5
	m.PushPullInterval = 30 * c.Probe
	m.DeadNodeReclaimTime = 30 * c.Probe
	m.Logger = lines
	d := delegate{g}
	m.Delegate, m.Events, m.Alive, m.Merge, m.Conflict = d, d, d, d, d
	return m, nil
}

// Address returns where others reach the gossip of this gateway.
func (g *Gossip) Address() string { return g.address }

// Port returns the port that gossip has bound.
func (g *Gossip) Port() int { return g.transport.GetAutoBindPort() }

// Changed returns a channel that has an element after something changed: a gateway came, left or said something new.
func (g *Gossip) Changed() <-chan struct{} { return g.changed }

// Members returns every gateway that was seen, including this one, sorted by id.
func (g *Gossip) Members() []Member {
	// Not memberlist's own list: memberlist changes that while others read it.
	g.mu.Lock()
	out := slices.Collect(maps.Values(g.seen))
	g.mu.Unlock()
	slices.SortFunc(out, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// Alive returns the members that are up.
func (g *Gossip) Alive() []Member {
	return slices.DeleteFunc(g.Members(), func(m Member) bool { return !m.Alive })
}

// Find returns what a gateway last said about itself.
func (g *Gossip) Find(id fsm.GatewayID) (Member, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m, ok := g.seen[id]
	return m, ok
}

// Join exchanges members with the gateway whose gossip is at the address.
func (g *Gossip) Join(address string) error {
	if _, err := g.list.Join([]string{address}); err != nil {
		return fmt.Errorf("join gossip: %w", err)
	}
	return nil
}

// Announce replaces what this gateway says about itself and tells the others. It waits at most d until one of them has heard it.
func (g *Gossip) Announce(info Info, d time.Duration) error {
	b, err := info.encode()
	if err != nil {
		return err
	}
	g.announcing.Lock() // memberlist does not lock what this call writes
	defer g.announcing.Unlock()
	g.own.Store(&b)
	if err := g.list.UpdateNode(d); err != nil {
		return fmt.Errorf("announce: %w", err)
	}
	return nil
}

// repeatLost repeats announcements that memberlist has lost: it drops one that coincides with its own refutation of a suspicion.
func (g *Gossip) repeatLost(ctx context.Context, interval time.Duration) {
	for {
		select {
		case <-time.After(sleep.UntilRound(interval)):
		case <-ctx.Done():
			return
		}
		if g.lost() {
			g.announcing.Lock()
			err := g.list.UpdateNode(interval)
			g.announcing.Unlock()
			if err != nil {
				g.logger.Info("announcement not repeated", "error", err)
			}
		}
	}
}

// lost reports whether memberlist has something else for this gateway than was announced last.
func (g *Gossip) lost() bool {
	m, ok := g.Find(g.self)
	if !ok {
		return true
	}
	b, err := m.encode()
	return err == nil && !bytes.Equal(b, *g.own.Load())
}

// Close tells the others that this gateway leaves, waits at most d for that, and stops. They would think that it failed otherwise.
func (g *Gossip) Close(d time.Duration) error {
	g.stop()
	g.repeater.Wait()
	if err := g.list.Leave(d); err != nil {
		g.logger.Info("others not told of leaving", "error", err)
	}
	return g.Stop()
}

// Stop is Close without telling the others, for a gateway that is back in a moment.
func (g *Gossip) Stop() error {
	g.stop()
	g.repeater.Wait()
	if err := g.list.Shutdown(); err != nil {
		return fmt.Errorf("stop gossip: %w", err)
	}
	return nil
}

// Abort closes the listeners and tells nobody: the others will think that this gateway failed. Close must follow if the process goes on.
func (g *Gossip) Abort() {
	if err := g.transport.Shutdown(); err != nil {
		g.logger.Debug("stop gossip", "error", err)
	}
}
