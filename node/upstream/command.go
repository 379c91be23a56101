package upstream

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// Parts are the fields of a device's CONNECT as far as they are known; empty when not.
type Parts struct {
	ClientID string
	Username string
}

// Target is the device and where it is connected, or else at home.
type Target struct {
	Key      fsm.DeviceKey
	Parts    Parts
	Cluster  *fsm.Cluster
	Node     fsm.Node // the device's node; zero when it has none
	Presence Presence
	// Unconfirmed says that the device has neither a record nor a session, so the caller may have invented the key.
	Unconfirmed bool
	// KeySlashes is how many slashes in the key come from the identity template.
	KeySlashes int
}

// Command is what the cloud wants a device to get.
type Command struct {
	// ID makes the command idempotent on this gateway: for 10 minutes the same device, ID and payload give the earlier result
	// without sending again, unless that was Rejected. 0–128 bytes of printable text; empty for none.
	ID            string
	Payload       []byte  // at most Channel.MaxBytes
	QoS           *uint8  // 0 or 1, nil for the channel's
	ExpirySeconds *uint32 // nil for the channel's
}

const (
	maxIDBytes      = 128
	maxTopicBytes   = 65535 // MQTT 5.0 §1.5.4
	commandTimeout  = 10 * time.Second
	maxInFlight     = 256
	idempotencyTime = 10 * time.Minute
	idempotencySize = 10_000
)

// CommanderOptions are what a Commander needs; all fields are.
type CommanderOptions struct {
	Tables *fsm.Tables
	Guard  *driver.Guard
	// Gateway tells this gateway's id, which is asked for when the first MQTT connection opens; its first eight characters are part
	// of the client identifiers.
	Gateway func() fsm.GatewayID
	Logger  *slog.Logger
	Metrics *Metrics
	Now     func() time.Time
}

// Commander hands commands for devices to their cluster's channel. It may be used by any number of goroutines.
type Commander struct {
	o       CommanderOptions
	drivers driverTable
	http    *driver.HTTPClient
	mqtt    *mqttPool
	recent  *recentCommands
	slots   chan struct{} // one for each command on its way

	ctx    context.Context // of the commands on their way and of follow
	cancel context.CancelFunc

	mu     sync.Mutex // guards closed, and wg.Add against Close
	closed bool
	wg     sync.WaitGroup
}

// NewCommander returns a commander that opens nothing before Open or Send.
func NewCommander(o CommanderOptions) *Commander {
	ctx, cancel := context.WithCancel(context.Background())
	return &Commander{
		o: o, http: driver.NewHTTPClient(o.Guard), mqtt: newMQTTPool(o), recent: newRecentCommands(o.Now),
		slots: make(chan struct{}, maxInFlight), ctx: ctx, cancel: cancel, drivers: builtinDrivers(),
	}
}

// Open starts following the tables, so that connections to nodes and clusters that are gone are closed.
func (c *Commander) Open() { c.spawn(c.follow) }

// Close ends commands on their way, closes every connection and waits for all goroutines. It can be called more than once.
func (c *Commander) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
	c.mqtt.close()
	c.http.Close()
}

// spawn runs f in a goroutine that Close waits for; false after Close.
func (c *Commander) spawn(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.wg.Go(f)
	return true
}

// follow closes MQTT connections that nobody needs: idle ones, and those of nodes and clusters that left the tables.
func (c *Commander) follow() {
	known := map[fsm.ClusterName]bool{}
	topo := c.o.Tables.Topology()
	for {
		c.mqtt.sweep(topo)
		for name := range known {
			if topo.Cluster(name) == nil {
				delete(known, name)
				c.o.Metrics.commands.DeletePartialMatch(map[string]string{"cluster": string(name)})
			}
		}
		for _, cluster := range topo.Clusters {
			known[cluster.Name] = true
		}
		ctx, cancel := context.WithTimeout(c.ctx, sweepPeriod)
		next, err := c.o.Tables.WaitTopology(ctx, topo)
		cancel()
		if c.ctx.Err() != nil {
			return
		}
		if err == nil {
			topo = next
		}
	}
}

// Send hands a command over and returns what is known afterwards. A command that is on its way goes on when ctx ends: the caller then
// gets Unknown, and a second call with the same ID the true outcome.
func (c *Commander) Send(ctx context.Context, t Target, cmd Command) driver.Result {
	if t.Cluster == nil {
		return driver.Reject("the device has no cluster")
	}
	r := c.send(ctx, t, cmd)
	kind := t.Cluster.Spec.Channel.Kind
	if kind == fsm.ChannelNone {
		kind = "none"
	}
	c.o.Metrics.commands.WithLabelValues(string(t.Cluster.Name), kind, string(r.Outcome)).Inc()
	return r
}

func (c *Commander) send(ctx context.Context, t Target, cmd Command) driver.Result {
	m, why := prepare(t, cmd)
	if why != "" {
		return driver.Reject(why)
	}
	flight, first, why := c.recent.begin(t.Key, cmd.ID, cmd.Payload)
	if why != "" {
		return driver.Reject(why)
	}
	if first && !c.launch(flight, t, m) {
		c.recent.finish(flight, driver.Reject("the gateway has too many commands on their way, or is stopping"))
	}
	select {
	case <-flight.done:
		return flight.result
	case <-ctx.Done():
	}
	select {
	case <-flight.done: // both were ready
		return flight.result
	default:
		return driver.Result{Outcome: driver.Unknown, Detail: "the caller did not wait for the answer"}
	}
}

// launch carries the command out in a goroutine of its own; false when there is no room for it.
func (c *Commander) launch(f *flight, t Target, m driver.Message) bool {
	select {
	case c.slots <- struct{}{}:
	default:
		return false
	}
	ok := c.spawn(func() {
		defer func() { <-c.slots }()
		ctx, cancel := context.WithTimeout(c.ctx, commandTimeout)
		defer cancel()
		r := c.handOver(ctx, t, m)
		c.recent.finish(f, r)
		c.o.Logger.Debug("command handed over", "cluster", string(t.Cluster.Name), "outcome", string(r.Outcome), "detail", r.Detail)
	})
	if !ok {
		<-c.slots
	}
	return ok
}

// handOver publishes through the driver that the channel names. A static cluster may publish through EMQX, for example.
func (c *Commander) handOver(ctx context.Context, t Target, m driver.Message) driver.Result {
	spec, channel := t.Cluster.Spec, t.Cluster.Spec.Channel
	if channel.Kind == fsm.ChannelMQTT {
		return resultForDevice(ctx, nil, t, m.Topic, c.mqtt.publish(ctx, t, m))
	}
	if channel.URL != "" { // another server, which must not get the management credential
		spec.ManagementURLs, spec.ManagementCA, spec.Credential = []string{channel.URL}, "", ""
	}
	spec.Driver, spec.Credential = channel.Kind, cmp.Or(channel.Credential, spec.Credential)
	publisher, ok := c.drivers.newDriver(spec, c.http).(driver.Publisher)
	if !ok {
		return driver.Reject("this gateway cannot publish through this kind of channel")
	}
	if _, err := driver.ReadCredential(spec.Credential); err != nil {
		return driver.Reject("the channel's credential is not usable: " + err.Error())
	}
	r, clients := publisher.Publish(ctx, m)
	return resultForDevice(ctx, clients, t, m.Topic, r)
}

// SessionDeleter returns the driver of a cluster if it can delete sessions, and otherwise nil.
func (c *Commander) SessionDeleter(cluster *fsm.Cluster) driver.SessionDeleter {
	d, _ := c.drivers.newDriver(cluster.Spec, c.http).(driver.SessionDeleter)
	return d
}

// prepare checks a command against its channel and fills in the topic; why is empty when all is well.
func prepare(t Target, cmd Command) (m driver.Message, why string) {
	ch := &t.Cluster.Spec.Channel
	m = driver.Message{ID: cmd.ID, Payload: cmd.Payload, QoS: ch.QoS, Expiry: ch.ExpirySeconds}
	if cmd.QoS != nil {
		m.QoS = *cmd.QoS
	}
	if cmd.ExpirySeconds != nil {
		m.Expiry = *cmd.ExpirySeconds
	}
	switch {
	case ch.Kind == fsm.ChannelNone:
		return m, "the device's cluster has no command channel; turnout cluster set --channel gives it one"
	case len(cmd.Payload) > int(ch.MaxBytes):
		return m, "the payload is larger than the channel takes"
	case m.QoS > 1:
		return m, "the QoS must be 0 or 1"
	case cmd.ID != "" && (len(cmd.ID) > maxIDBytes || !driver.IsPrintable(cmd.ID)):
		return m, "the command id must be at most 128 bytes of printable text"
	}
	m.Topic, why = fillTopic(ch.Topic, t)
	return m, why
}

// fillTopic puts the device into the template. Text of the device must not turn the topic into a filter, nor move it into
// the name space behind '$' that brokers keep for themselves (MQTT 5.0 §4.7). Only a real device may add levels:
// the invented key "meter-1/firmware" would publish among the topics of meter-1.
func fillTopic(template string, t Target) (topic, why string) {
	values := []struct {
		placeholder, value, name string
		slashes                  int
	}{
		{"{key}", string(t.Key), "the device key", t.KeySlashes},
		{"{client_id}", t.Parts.ClientID, "the client identifier", 0},
		{"{username}", t.Parts.Username, "the user name", 0},
	}
	pairs := make([]string, 0, 2*len(values))
	for _, v := range values {
		pairs = append(pairs, v.placeholder, v.value)
		if !strings.Contains(template, v.placeholder) {
			continue
		}
		switch {
		case v.value == "":
			return "", v.name + " is part of the topic and not known"
		case strings.ContainsAny(v.value, "+#\x00") || !utf8.ValidString(v.value):
			return "", v.name + " cannot be part of a topic name"
		case t.Unconfirmed && strings.Count(v.value, "/") > v.slashes:
			return "", v.name + " adds topic levels, and no such device is recorded or connected; assign it first"
		}
	}
	topic = strings.NewReplacer(pairs...).Replace(template)
	switch {
	case len(topic) > maxTopicBytes:
		return "", "the topic is longer than MQTT allows"
	case strings.HasPrefix(topic, "$") && !strings.HasPrefix(template, "$"):
		return "", "the device would make the topic begin with $"
	}
	return topic, ""
}
