// Package traffic has persistent applications and devices exchange numbered QoS 1 messages during a chaos run. Each
// message that was acknowledged to its sender must arrive. All are Paho clients that subscribe once, and nothing that
// a gateway reports counts.
package traffic

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

const (
	pace       = 500 * time.Millisecond // between two messages of a stream
	answerWait = 4 * time.Second        // for a CONNACK or a PUBACK
	guestTime  = 4 * time.Second        // after which an application tries its own gateway again
	napTime    = 2 * time.Second        // on average; a roamer that naps is awake for twice as long
	finishWait = time.Minute

	groupTopic = "groups/all"
)

// ListSharedFilters returns the filters that the gateways must share before [Traffic.StartSharedStreams].
func ListSharedFilters() []string { return []string{"groups/#", nameInbox("+")} }

func nameInbox(key string) string { return "devices/" + key + "/inbox" }

// Traffic is the clients of one run.
type Traffic struct {
	ledger       ledger
	applications []*client
	devices      []*client
	life         context.Context
	end          context.CancelFunc
	running      sync.WaitGroup
}

// client is an application or a device.
type client struct {
	options     harness.DeviceOptions // Address is tried first
	conn        atomic.Pointer[harness.Device]
	subscribed  chan struct{}
	roams, naps atomic.Bool
}

// Start connects one application to each address, so that the fault of any gateway hits one. An application resumes
// its session at another address when its own fails. Close must follow.
func Start(ctx context.Context, addresses []string, balancer string) *Traffic {
	t := &Traffic{ledger: ledger{accounts: map[stream]*account{}}}
	t.life, t.end = context.WithCancel(ctx)
	for i, address := range addresses {
		t.applications = append(t.applications, t.startClient(harness.DeviceOptions{
			Address: address, ClientID: fmt.Sprint("backend-", i+1), Username: "backend", Version: byte(5 - i%2),
			Subscribe: []string{"devices/+/up"},
		}, balancer))
	}
	return t
}

// AddDevices connects devices that exchange messages with every application. newCluster says that their cluster may
// not have the subscriptions of the applications yet.
func (t *Traffic) AddDevices(address string, keys []string, newCluster bool) {
	for i, key := range keys {
		t.addDevice(address, key, byte(4+i%2), newCluster)
	}
}

func (t *Traffic) addDevice(address, key string, version byte, newCluster bool) *client {
	down := "devices/" + key + "/down"
	device := t.startClient(harness.DeviceOptions{
		Address: address, ClientID: key, Version: version, Subscribe: []string{down, groupTopic, nameInbox(key)},
	}, address)
	t.devices = append(t.devices, device)
	t.startStreams(key, device, "devices/"+key+"/up", newCluster, t.applications...)
	for _, application := range t.applications {
		t.startStreams(application.options.ClientID, application, down, false, device)
	}
	return device
}

// AddRoamers connects devices whose sessions are carried in moves. Every other one naps, so that messages queue up, and
// drops its connection at any point of a carry.
func (t *Traffic) AddRoamers(address string, keys []string) {
	for i, key := range keys {
		device := t.addDevice(address, key, byte(4+i/2%2), true)
		device.roams.Store(true)
		device.naps.Store(i%2 == 1)
	}
}

// StartSharedStreams has the present devices publish to each other: each one to a group of all, and to the inboxes of
// two others. Devices that are added later must be in clusters that share nothing.
func (t *Traffic) StartSharedStreams() {
	for i, from := range t.devices {
		key := from.options.ClientID
		t.startStreams(key+"/group", from, groupTopic, false, t.devices...)
		for _, distance := range []int{2, 5} { // pairs of fixed devices, of roamers, and mixed ones
			to := t.devices[(i+distance)%len(t.devices)]
			t.startStreams(key+"/inbox", from, nameInbox(to.options.ClientID), false, to)
		}
	}
}

// Judge waits until all messages that were acknowledged so far have arrived, and every stream flows. It returns how
// many it compared, and what is still wrong after a minute.
func (t *Traffic) Judge(ctx context.Context) (checked int, wrong []string) {
	ctx, cancel := context.WithTimeout(ctx, finishWait)
	defer cancel()
	counts := t.ledger.countAcknowledged()
	for {
		if checked, wrong = t.ledger.judge(counts); len(wrong) == 0 || !pause(ctx) {
			return checked, wrong
		}
	}
}

// Close disconnects all clients. It is idempotent.
func (t *Traffic) Close() {
	t.end()
	t.running.Wait()
}

func (t *Traffic) startClient(o harness.DeviceOptions, balancer string) *client {
	o.SessionExpiry, o.KeepAlive = 3600, 10
	o.OnMessage = func(m harness.Message) {
		s, number := stream{to: o.ClientID}, 0
		_, _ = fmt.Sscan(string(m.Payload), &s.from, &number) // the ledger refuses what is left of a damaged one
		t.ledger.noteReceived(s, number)
	}
	c := &client{options: o, subscribed: make(chan struct{})}
	t.running.Go(func() { t.stayConnected(c, balancer) })
	return c
}

// stayConnected tries the client's own address and the load balancer in turn.
func (t *Traffic) stayConnected(c *client, balancer string) {
	for o, attempt := c.options, 0; pause(t.life); attempt++ {
		o.Address = []string{c.options.Address, balancer}[attempt%2]
		ctx, cancel := context.WithTimeout(t.life, answerWait)
		conn, err := harness.ConnectDevice(ctx, o)
		cancel()
		switch {
		case err != nil:
			continue
		case o.Subscribe != nil:
			o.Subscribe = nil
			close(c.subscribed)
		case c.roams.Load(): // a slow carry may say Session Present 0; a lost session shows as lost messages
		case !conn.SessionPresent():
			t.ledger.noteFault(fmt.Sprintf("%s was told at %s that it has no session", o.ClientID, o.Address))
		}
		c.conn.Store(conn)
		var leave <-chan time.Time
		if o.Address != c.options.Address {
			leave = time.After(guestTime)
		} else if c.naps.Load() {
			leave = time.After(rand.N(4 * napTime))
		}
		select {
		case <-conn.Done():
		case <-leave:
		case <-t.life.Done():
			conn.Disconnect()
		}
		c.conn.Store(nil)
		conn.Kill()
		if c.naps.Load() {
			select {
			case <-time.After(rand.N(2 * napTime)):
			case <-t.life.Done():
			}
		}
	}
}

// startStreams begins to publish. name stands for the sender in the ledger, and tells its topics apart.
func (t *Traffic) startStreams(name string, from *client, topic string, lateJoin bool, receivers ...*client) {
	for _, to := range receivers {
		t.ledger.openAccount(stream{name, to.options.ClientID}, lateJoin)
	}
	t.running.Go(func() { t.sendMessages(name, from, topic, receivers) })
}

// sendMessages begins when the receivers have had their SUBACK. It sends no number twice.
func (t *Traffic) sendMessages(name string, from *client, topic string, receivers []*client) {
	for _, to := range receivers {
		select {
		case <-to.subscribed:
		case <-t.life.Done():
		}
	}
	for number := 1; pause(t.life); number++ {
		conn := from.conn.Load()
		if conn == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(t.life, answerWait)
		if conn.Publish(ctx, harness.Message{Topic: topic, QoS: 1, Payload: fmt.Appendln(nil, name, number)}) == nil {
			for _, to := range receivers {
				t.ledger.noteAcknowledged(stream{name, to.options.ClientID}, number)
			}
		}
		cancel()
	}
}

// pause waits for about one pace. It returns false if ctx ends first.
func pause(ctx context.Context) bool {
	select {
	case <-time.After(pace/2 + rand.N(pace)):
		return true
	case <-ctx.Done():
		return false
	}
}
