package channel

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/dial"
)

const (
	mqttIdle       = 5 * time.Minute  // an unused connection lives this long
	sweepPeriod    = 30 * time.Second // how often idle ones are looked for
	connectTimeout = 4 * time.Second  // TCP, TLS, CONNECT and CONNACK of one protocol version
	mqttKeepAlive  = 30               // seconds
)

// mqttPool holds the MQTT connections of commands: an endpoint for each channel URL or node, opened when first used.
type mqttPool struct {
	o     Options
	roots *x509.CertPool // trusted where no CA is named; nil: the system's

	last     atomic.Uint64 // number of the last connection
	warnings rate.Sometimes

	mu     sync.Mutex // guards everything below, and users and used of an endpoint
	conns  map[mqttKey]*mqttEndpoint
	closed bool
	wg     sync.WaitGroup // closing connections
}

// mqttKey tells connections apart. Whatever the operator changes in it makes a new connection; the old one goes idle.
type mqttKey struct {
	cluster    fsm.ClusterID
	node       fsm.NodeID // 0 for a channel URL
	address    string
	header     string          // of the PROXY protocol, as in the spec of a cluster
	secure     bool            // over TLS
	tls        fsm.UpstreamTLS // when secure
	credential string          // the reference
}

// mqttSession is an established MQTT connection.
type mqttSession interface {
	// publish sends the message and waits for its PUBACK. A session that has become doubtful wants to be replaced.
	publish(ctx context.Context, m driver.Message) (r driver.Result, doubtful bool)
	subscribe(ctx context.Context, filter string) error   // with QoS 0
	unsubscribe(ctx context.Context, filter string) error // any answer of the broker is a success
	lost() <-chan struct{}                                // closed when the connection has ended
	close()                                               // sends DISCONNECT if it can, and waits for the session's goroutines
}

func newMQTTPool(o Options) *mqttPool {
	return &mqttPool{o: o, conns: map[mqttKey]*mqttEndpoint{}, warnings: rate.Sometimes{Interval: time.Second}}
}

// publish sends the message to the target's node, or to the channel's URL.
func (p *mqttPool) publish(ctx context.Context, t Target, m driver.Message) driver.Result {
	key, why := mqttChannel(t)
	if why != "" {
		return driver.Reject(why)
	}
	e := p.take(key)
	if e == nil {
		return driver.Reject(detailStopping)
	}
	defer p.release(e)
	return e.publish(ctx, m)
}

// listenChannel finds where the gateway subscribes to messages of the target. Every kind of channel uses MQTT for that.
func listenChannel(t Target) (key mqttKey, why string) {
	cluster := *t.Cluster
	t.Cluster = &cluster
	ch := &cluster.Spec.Channel
	if ch.Kind != fsm.ChannelMQTT {
		ch.URL, ch.Credential = "", ""
	}
	ch.Credential = cmp.Or(ch.ReplyCredential, ch.Credential)
	return mqttChannel(t)
}

// mqttChannel finds where the channel of the target is. A node is met as the spec of its cluster says, so that no credential goes in clear to
// one that speaks TLS.
func mqttChannel(t Target) (key mqttKey, why string) {
	ch := &t.Cluster.Spec.Channel
	key = mqttKey{cluster: t.Cluster.ID, credential: ch.Credential}
	if ch.URL == "" {
		if t.Node.ID == 0 || t.Node.Address == "" {
			return key, "the device has no node yet that the command could be handed to"
		}
		key.node, key.address, key.header = t.Node.ID, t.Node.Address, t.Cluster.Spec.ProxyProtocol
		if u := t.Cluster.Spec.TLS; u != nil {
			key.secure, key.tls = true, *u
		}
		return key, ""
	}
	u, err := url.Parse(ch.URL)
	if err != nil || u.Hostname() == "" {
		return key, "the channel's URL is not usable"
	}
	port := "1883"
	if u.Scheme == "mqtts" {
		key.secure, key.tls.CA, port = true, ch.CA, "8883"
	}
	if u.Port() != "" {
		port = u.Port()
	}
	key.address = net.JoinHostPort(u.Hostname(), port)
	return key, ""
}

// take returns the endpoint for the key with one more user, nil when the pool is closed.
func (p *mqttPool) take(key mqttKey) *mqttEndpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	c := p.conns[key]
	if c == nil {
		c = newMQTTEndpoint(p, key)
		p.conns[key] = c
	}
	c.users++
	return c
}

func (p *mqttPool) release(c *mqttEndpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.users--
	c.used = p.o.Now()
}

// connect opens a session: MQTT 5.0 first, 3.1.1 when the broker does not take that version. receive gets the messages
// of its subscriptions and must not block; it is nil for a session that only publishes. The caller closes the session.
// If there is none, the result says why.
func (p *mqttPool) connect(ctx context.Context, key mqttKey, receive func(driver.Message)) (mqttSession, driver.Result) {
	cred, err := driver.ReadCredential(key.credential)
	if err != nil {
		return nil, driver.Reject("the channel's credential is not usable: " + err.Error())
	}
	config, err := p.tlsConfig(key)
	if errors.Is(err, cause.ErrClientCertificate) {
		return nil, driver.Reject(err.Error())
	}
	if err != nil {
		return nil, driver.Reject("the nodes' tls.ca is not usable: " + err.Error())
	}
	login := mqttLogin{fmt.Sprintf("turnout-%.8s-%d", p.o.Gateway(), p.last.Add(1)), cred, receive}
	s, r, otherVersion := p.attempt(ctx, key, config, login, connect5)
	if otherVersion {
		s, r, _ = p.attempt(ctx, key, config, login, connect3)
	}
	if s == nil {
		p.warnings.Do(func() {
			p.o.Logger.Warn("command channel: no MQTT session", "address", key.address, "detail", r.Detail)
		})
	}
	return s, r
}

// mqttLogin is the client behind a session.
type mqttLogin struct {
	clientID   string
	credential driver.Credential
	receive    func(driver.Message)
}

// connector makes a session on a fresh connection, which it owns from then on. otherVersion says that the broker may do
// better with another protocol version.
type connector func(context.Context, *boundedConn, mqttLogin) (s mqttSession, r driver.Result, otherVersion bool)

// tlsConfig returns what a connection for the key is secured with, nil for plain TCP.
func (p *mqttPool) tlsConfig(key mqttKey) (*tls.Config, error) {
	if !key.secure {
		return nil, nil
	}
	config, err := p.o.Guard.CAs.TLSConfig(key.tls, key.address)
	if err != nil {
		return nil, err
	}
	config.RootCAs = cmp.Or(config.RootCAs, p.roots)
	return config, nil
}

func (p *mqttPool) attempt(
	ctx context.Context, key mqttKey, config *tls.Config, login mqttLogin, f connector,
) (mqttSession, driver.Result, bool) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	target := dial.Target{Address: key.address, ProxyHeader: key.header != fsm.ProxyNone, TLS: config}
	conn, step, err := dial.Dialer(p.o.Guard.DialContext).Connect(ctx, target)
	if step == cause.Securing {
		err = driver.HandshakeError(err)
	}
	if err != nil {
		return nil, driver.RejectUnreachable(err), false
	}
	return f(ctx, &boundedConn{Conn: conn, subscribes: login.receive != nil}, login)
}

// sweep closes the connections that nobody uses and nobody will need.
func (p *mqttPool) sweep(topo *fsm.Topology) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.o.Now()
	for key, c := range p.conns {
		if c.users > 0 || needed(topo, key) && now.Sub(c.used) < mqttIdle {
			continue
		}
		delete(p.conns, key)
		p.wg.Go(c.close)
	}
}

// needed reports whether the tables still name what the connection leads to.
func needed(topo *fsm.Topology, key mqttKey) bool {
	cluster := topo.ClusterByID(key.cluster)
	if cluster == nil || key.node == 0 {
		return cluster != nil
	}
	n, ok := cluster.Node(key.node)
	return ok && n.Address == key.address
}

// close closes every connection and waits for that. No command may be on its way.
func (p *mqttPool) close() {
	p.mu.Lock()
	p.closed = true
	for key, c := range p.conns {
		delete(p.conns, key)
		p.wg.Go(c.close)
	}
	p.mu.Unlock()
	p.wg.Wait()
}

// mqttRefusal puts a refusing CONNACK into words; credentials tells that of a wrong user or password.
func mqttRefusal(credentials bool) driver.Result {
	if credentials {
		return driver.Reject(driver.CredentialsRefused)
	}
	return driver.Reject("channel unreachable: the broker refuses the connection")
}

var errFilterRefused = errors.New("the broker refuses the subscription")

const detailClosed = "the connection ended before the broker acknowledged it; some brokers refuse a topic in this way"

// unacknowledged is the result of a message that may have left before the error.
func unacknowledged(err error) driver.Result {
	if errors.Is(err, context.DeadlineExceeded) {
		return driver.Result{Outcome: driver.Unknown, Detail: "the broker did not acknowledge it in time"}
	}
	return driver.Result{Outcome: driver.Unknown, Detail: detailClosed}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
