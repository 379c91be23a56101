package upstream

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"sync"
	"time"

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

// mqttPool holds the MQTT connections of channels of kind "mqtt": one for each channel URL or node, opened when first used.
type mqttPool struct {
	o     CommanderOptions
	roots *x509.CertPool // trusted where no CA is named; nil: the system's

	mu     sync.Mutex // guards everything below, and users and used of a connection
	conns  map[mqttKey]*mqttConn
	last   uint64 // number of the last connection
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

// mqttConn is a place for one session, which is opened again whenever it was lost.
type mqttConn struct {
	key      mqttKey
	clientID string
	users    int       // commands using it
	used     time.Time // last time users fell to 0

	gate    chan struct{} // holds one token; whoever took it may touch session
	session mqttSession
}

// mqttSession is an established MQTT connection.
type mqttSession interface {
	// publish sends the message and waits for its PUBACK. A session that has become doubtful wants to be replaced.
	publish(ctx context.Context, m driver.Message) (r driver.Result, doubtful bool)
	lost() <-chan struct{} // closed when the connection has ended
	close()                // sends DISCONNECT if it can, and waits for the session's goroutines
}

func newMQTTPool(o CommanderOptions) *mqttPool {
	return &mqttPool{o: o, conns: map[mqttKey]*mqttConn{}}
}

// publish sends the message over the target's connection.
func (p *mqttPool) publish(ctx context.Context, t Target, m driver.Message) driver.Result {
	key, why := mqttChannel(t)
	if why != "" {
		return driver.Reject(why)
	}
	conn := p.take(key)
	if conn == nil {
		return driver.Reject("the gateway is stopping")
	}
	defer p.release(conn)
	s, r := p.open(ctx, conn)
	if s == nil {
		return r
	}
	r, doubtful := s.publish(ctx, m)
	if doubtful {
		s.close() // its lost channel closes, and the next command opens a new one
	}
	return r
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
		key.secure, port = true, "8883"
	}
	if u.Port() != "" {
		port = u.Port()
	}
	key.address = net.JoinHostPort(u.Hostname(), port)
	return key, ""
}

// take returns the connection for the key with one more user, nil when the pool is closed.
func (p *mqttPool) take(key mqttKey) *mqttConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	c := p.conns[key]
	if c == nil {
		p.last++
		c = &mqttConn{key: key, clientID: fmt.Sprintf("turnout-%.8s-%d", p.o.Gateway(), p.last), gate: make(chan struct{}, 1)}
		c.gate <- struct{}{}
		p.conns[key] = c
	}
	c.users++
	return c
}

func (p *mqttPool) release(c *mqttConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.users--
	c.used = p.o.Now()
}

// open returns the connection's session, made anew if there is none or it was lost. Commands that come meanwhile wait for it.
func (p *mqttPool) open(ctx context.Context, c *mqttConn) (mqttSession, driver.Result) {
	select {
	case <-c.gate:
	case <-ctx.Done():
		return nil, driver.Reject("channel unreachable")
	}
	defer func() { c.gate <- struct{}{} }()
	if c.session != nil {
		select {
		case <-c.session.lost():
			c.session.close()
			c.session = nil
		default:
			return c.session, driver.Result{}
		}
	}
	s, r := p.connect(ctx, c)
	c.session = s
	return s, r
}

// connect opens a session: MQTT 5.0 first, 3.1.1 when the broker does not take that version. Nothing was handed over when it fails.
func (p *mqttPool) connect(ctx context.Context, c *mqttConn) (mqttSession, driver.Result) {
	cred, err := driver.ReadCredential(c.key.credential)
	if err != nil {
		return nil, driver.Reject("the channel's credential is not usable: " + err.Error())
	}
	config, err := p.tlsConfig(c.key)
	if err != nil {
		return nil, driver.Reject("the nodes' tls.ca is not usable: " + err.Error())
	}
	s, r, otherVersion := p.attempt(ctx, c, config, cred, connect5)
	if otherVersion {
		s, r, _ = p.attempt(ctx, c, config, cred, connect3)
	}
	if s == nil {
		p.o.Logger.Warn("command channel: no MQTT session", "address", c.key.address, "detail", r.Detail)
		return nil, r
	}
	return s, r
}

// connector makes a session on a fresh connection, which it owns from then on. otherVersion says that the broker may do better with
// another protocol version.
type connector func(ctx context.Context, conn net.Conn, clientID string, cred driver.Credential) (s mqttSession, r driver.Result, otherVersion bool)

// tlsConfig returns what a connection for the key is secured with, nil for plain TCP.
func (p *mqttPool) tlsConfig(key mqttKey) (*tls.Config, error) {
	if !key.secure {
		return nil, nil
	}
	roots, err := p.o.Guard.CAs.Read(key.tls.CA)
	if err != nil {
		return nil, err
	}
	key.tls.CA = "" // read above
	config, err := dial.TLSConfig(&key.tls, key.address)
	if err != nil {
		return nil, err
	}
	config.RootCAs = cmp.Or(roots, p.roots)
	return config, nil
}

func (p *mqttPool) attempt(ctx context.Context, c *mqttConn, config *tls.Config, cred driver.Credential, f connector) (mqttSession, driver.Result, bool) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	target := dial.Target{Address: c.key.address, ProxyHeader: c.key.header != fsm.ProxyNone, TLS: config}
	conn, step, err := dial.Dialer(p.o.Guard.DialContext).Connect(ctx, target)
	if step == cause.Securing {
		err = driver.HandshakeError(err)
	}
	if err != nil {
		return nil, driver.RejectUnreachable(err), false
	}
	return f(ctx, &boundedConn{Conn: conn}, c.clientID, cred)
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
		p.shut(c)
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

// shut closes a connection that is out of the map and has no users. The caller holds mu.
func (p *mqttPool) shut(c *mqttConn) {
	p.wg.Go(func() {
		if c.session != nil {
			c.session.close()
		}
	})
}

// close closes every connection and waits for that. No command may be on its way.
func (p *mqttPool) close() {
	p.mu.Lock()
	p.closed = true
	for key, c := range p.conns {
		delete(p.conns, key)
		p.shut(c)
	}
	p.mu.Unlock()
	p.wg.Wait()
}

// mqttRefusal puts a refusing CONNACK into words; credentials tells that of a wrong user or password.
func mqttRefusal(credentials bool) driver.Result {
	if credentials {
		return driver.Reject("channel credentials refused")
	}
	return driver.Reject("channel unreachable: the broker refuses the connection")
}
