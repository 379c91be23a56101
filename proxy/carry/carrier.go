// Package carry makes a persistent MQTT session follow its device from one broker to another.
//
// A listener calls [Carrier.Attach] when a broker, the target, has accepted a device. The carrier then notes the
// device's subscriptions (notes.go), also where no cluster carries sessions. If the session is at another broker, a
// source, it also starts a transfer (transfer.go). That resumes the old session (source.go), subscribes at the target
// (restore.go), answers the device (greeting.go, suback.go), switches the publishes (switch.go), and drains and deletes
// the old session (drain.go, proof.go, echo.go, stall.go). It shows both brokers to the relay as one (layer.go, merge.go).
//
// The package stores neither messages nor credentials, and acknowledges a message in the device's place only if the
// device gets it another way. Everything about one device runs on its event loop. DESIGN.md has the reasons.
package carry

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// Ledger records where sessions are and what they subscribe to.
type Ledger interface {
	// Note queues a change and returns at once. Changes are written in order. done may be nil.
	Note(change fsm.SessionChange, done func(error))
	// Prepare copies the device's retained messages and returns its subscriptions. It bounds its own time.
	Prepare(ctx context.Context, owner fsm.SessionOwner, to fsm.Place) (subs []fsm.Subscription, complete bool)
	// Switch returns nil once every gateway publishes to change.At and has finished its publishes to other places.
	Switch(ctx context.Context, change fsm.SessionChange) error
}

// Carrier serves all devices of a gateway.
type Carrier struct {
	tables   *fsm.Tables
	ledger   Ledger
	brokers  *dial.Brokers
	log      *slog.Logger
	timing   timing
	strikes  strikes
	places   places
	gaps     gaps
	hurried  atomic.Pointer[time.Time] // see Hurry
	arriving sync.Map                  // arrivalKey → *transfer that has not recorded its arrival yet
	running  atomic.Int64
	messages atomic.Uint64

	ctx    context.Context
	cancel context.CancelFunc
	calls  sync.WaitGroup // goroutines that wait for the ledger
}

// New allocates. Without a ledger, the carrier is never enabled.
func New(tables *fsm.Tables, ledger Ledger, brokers *dial.Brokers, log *slog.Logger) *Carrier {
	c := &Carrier{tables: tables, ledger: ledger, brokers: brokers, log: log, timing: defaultTiming()}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Close ends the calls to the ledger and waits for them. Stop the event loops first.
func (c *Carrier) Close() {
	c.cancel()
	c.calls.Wait()
}

// Enabled reports whether any cluster carries sessions.
func (c *Carrier) Enabled() bool { return c.ledger != nil && c.tables.Topology().CarriesSessions() }

// Wants reports whether the caller must call Attach for a device that a cluster has accepted. persistent says that the
// device asked for a session that outlasts the connection.
func (c *Carrier) Wants(key fsm.DeviceKey, tenant fsm.Tenant, at fsm.ClusterID, persistent bool) bool {
	topo := c.tables.Topology()
	if c.ledger == nil || topo.CarriesSessions() || topo.Features < fsm.Level7 {
		return c.Enabled()
	}
	if cluster := topo.ClusterByID(at); persistent && cluster != nil && !cluster.Spec.NotSticky {
		return true // its record may be on the way
	}
	if persistent {
		_, recorded := c.tables.Device(key)
		return recorded
	}
	noted, _ := c.tables.NotedSession(key, tenant) // a clean session ends the noted one
	return noted.Cluster != 0
}

// Hurry ends the transfers that only wait, because their sessions are about to leave this process. It lasts a minute.
func (c *Carrier) Hurry() { c.hurried.Store(new(time.Now())) }

// IsCarrying reports whether a transfer is running on a connection to a broker. Call it on the connection's event loop.
func IsCarrying(target *event.Conn) bool {
	l, ok := target.Lower().(*layer)
	return ok && !l.t.finished
}

// arrivalKey is a device at its target.
type arrivalKey struct {
	owner fsm.SessionOwner
	at    fsm.Place
}

// IsArriving reports whether a transfer to a place has yet to record the device's arrival. Until then the broker may
// lack the subscriptions, so nothing else must switch the session there. Any goroutine may call it.
func (c *Carrier) IsArriving(owner fsm.SessionOwner, at fsm.Place) bool {
	_, found := c.arriving.Load(arrivalKey{owner, at})
	return found
}

// Running returns the number of transfers in progress.
func (c *Carrier) Running() int { return int(c.running.Load()) }

// Messages returns how many messages from old sessions devices have been sent.
func (c *Carrier) Messages() uint64 { return c.messages.Load() }

// Arrival is a device that a broker has just accepted.
type Arrival struct {
	Owner       fsm.SessionOwner
	At          fsm.Place
	StandbyOf   fsm.ClusterID // the device's own cluster if At is its standby, else 0
	Connect     []byte        // as the device sent it; the carrier keeps it during a transfer
	ProxyHeader []byte        // for sources that expect one
	// Dial connects on the device's event loop.
	Dial func(netip.AddrPort, event.Handler) (*event.Conn, error)
}

// Attach prepares a pair for the relay, on its event loop. answer is all that the broker has sent, beginning with the
// CONNACK. Attach returns the bytes that the relay must send to the device first. The relay still owns and closes both
// connections of the pair, and the carrier those that it dials.
func (c *Carrier) Attach(a Arrival, pair *relay.Pair, answer []byte) []byte {
	connect, err := mqtt.ParseConnect(a.Connect, false)
	if err != nil || a.Owner.Key == "" {
		return answer
	}
	length, _, _ := mqtt.PacketLength(answer, 0)
	connack, err := mqtt.ParseConnack(answer[:length], connect.Version)
	if err != nil {
		return answer
	}
	stored := c.tables.StoredSession(a.Owner.Key, a.Owner.Tenant)
	notedAt, complete := c.tables.NotedSession(a.Owner.Key, a.Owner.Tenant)
	topo, persistent := c.tables.Topology(), isPersistent(&connect, &connack)
	watched := topo.CarriesFrom(a.At.Cluster, cmp.Or(a.StandbyOf, a.At.Cluster)) ||
		topo.Features >= fsm.Level7 && (persistent || notedAt.Cluster != 0)
	if !watched && stored.At == (fsm.Place{}) && len(stored.Left) == 0 {
		return answer
	}
	n := &notes{ledger: c.ledger, owner: a.Owner, at: a.At, version: connect.Version}
	arrived := fsm.SessionChange{Connect: true, Clean: !persistent, From: stored.At}
	if topo.Features >= fsm.Level7 {
		arrived.Login = fsm.DigestLogin(connect.Username)
	}
	from := c.tables.SessionSources(a.Owner.Key, a.Owner.Tenant, a.At)
	if persistent || len(from) > 0 {
		pair.Tally = pair.Tally.WithTap(n)
	}
	c.places.noteAnswer(a.At)
	c.places.noteWindow(a.At, &connect, &connack)
	believed := c.places.believeConnack(a.At, &connack)
	// A device can be in the middle of a packet only after enhanced authentication. Its old session then waits.
	if len(from) > 0 && pair.Framer.AtBoundary() {
		t := &transfer{
			carrier: c, arrival: a, connect: connect, notes: n, arrived: arrived, resumed: connack.SessionPresent,
			device:       pair.Device,
			lostAtTarget: believed && !connack.SessionPresent && connect.Version != mqtt.V31 && topo.SharesSessions(stored.At, a.At),
		}
		t.start(pair.Upstream, answer[:length], answer[length:], from, stored)
		return nil
	}
	switch {
	case connect.CleanStart:
		arrived.Reset = true
	case connack.SessionPresent && isLeftOver(topo, &stored, a.At):
		answer, arrived.Reset = slices.Clone(answer), true
		mqtt.SetSessionPresent(answer[:length], false)
	case connack.SessionPresent, connect.Version == mqtt.V31: // 3.1 has no such flag
	case !believed && complete && topo.SharesSessions(notedAt, a.At):
		n.resetDue = true
	default:
		arrived.Reset = true
	}
	n.record(arrived)
	return c.attachGuard(a, pair, &connect, answer)
}

// isLeftOver reports whether the device has had a later session than the one at a place. A carry may even have created
// that one, without subscriptions, when it asked for it. A gateway with outdated tables asks even after the deletion.
func isLeftOver(topo *fsm.Topology, stored *fsm.StoredSession, at fsm.Place) bool {
	wasLeft := func(l fsm.LeftPlace) bool {
		isUntouched := l.Outcome == fsm.CarryAbandoned || l.Outcome == fsm.CarryEnhancedAuth // no carry asks for these
		return !isUntouched && topo.SharesSessions(l.Place, at)
	}
	return !topo.SharesSessions(stored.At, at) && slices.ContainsFunc(stored.Left, wasLeft)
}

// isPersistent reports whether a session outlasts its connection.
func isPersistent(connect *mqtt.Connect, connack *mqtt.Connack) bool {
	switch {
	case connect.Version != mqtt.V5:
		return !connect.CleanStart
	case connack.HasSessionExpiry:
		return connack.SessionExpiry > 0
	}
	return connect.SessionExpiry > 0
}
