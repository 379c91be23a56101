package event

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/tlsrecord"
)

// cipherIdleTime is the interval of sweeps. A connection loses its ciphers after one or two of them without a record.
const cipherIdleTime = 2 * time.Second

// StartMovableTLS is StartTLS. With movable, package tlsrecord continues after the handshake where it can, so that
// FreezeTLS works. The process then writes no core dumps any more.
func (c *Conn) StartMovableTLS(config *tls.Config, server, movable bool, deadline time.Time, done func(*tls.ConnectionState, error)) {
	c.StartTLS(config, server, deadline, done) // which only queues the handshake
	if movable && !c.has(fClosed) {
		c.x.handshake.ciphers = c.loop.cipherCache()
	}
}

// cipherCache returns what the movable TLS connections of the loop share.
func (l *Loop) cipherCache() *tlsrecord.Cache {
	if l.ciphers == nil {
		if err := disableCoreDumps(); err != nil {
			l.group.opts.Logger.Warn("a core dump of this process could contain TLS keys", "error", err)
		}
		l.ciphers = &tlsrecord.Cache{}
		sweep := &Timer{Fire: l.ciphers.Sweep}
		l.ciphers.ScheduleSweep = func() { l.Arm(sweep, l.now.Add(cipherIdleTime)) }
	}
	return l.ciphers
}

// movableTLS returns nil unless the connection uses package tlsrecord.
func (c *Conn) movableTLS() *tlsrecord.Conn {
	if c.x == nil || c.x.tls == nil {
		return nil
	}
	records, _ := c.x.tls.tls.(*tlsrecord.Conn)
	return records
}

// TLSObstacle says why FreezeTLS would fail. It is empty for a connection without TLS.
func (c *Conn) TLSObstacle() tlsrecord.Obstacle {
	if records := c.movableTLS(); records != nil {
		return records.Obstacle()
	}
	if c.x == nil || c.x.tls == nil {
		return ""
	}
	return c.x.tls.obstacle
}

// FreezeTLS stops the TLS layer and returns its state, or nil without TLS. From now on the layer seals nothing, not
// even the close_notify of Close. ThawTLS or DiscardTLS follows.
//
// The state is two bytes for LimitRecords, then that of package tlsrecord. It lacks the held and unread bytes.
func (c *Conn) FreezeTLS() (tlsrecord.State, error) {
	if o := c.TLSObstacle(); o != "" {
		return nil, errors.New(o.Explain())
	}
	records := c.movableTLS()
	if records == nil {
		return nil, nil
	}
	return records.Freeze(binary.BigEndian.AppendUint16(nil, uint16(min(c.x.tls.limit, 1<<14))))
}

// AdoptTLS puts the layer of FreezeTLS on a connection that has no layers. It is frozen until ThawTLS. An empty state
// changes nothing.
func (c *Conn) AdoptTLS(state tlsrecord.State) error {
	switch {
	case len(state) == 0:
		return nil
	case len(state) < 2:
		return errors.New("adopt TLS: state is too short")
	case c.has(fClosed|fHandshake) || c.top() != nil:
		return errors.New("adopt TLS: connection is closed or has a layer")
	}
	records, err := tlsrecord.Import(state[2:], &tlsSocket{conn: c}, c.loop.cipherCache())
	if err != nil {
		return err
	}
	x := c.extra()
	x.tls = &tlsStream{tls: records, conn: c, limit: int(binary.BigEndian.Uint16(state))}
	x.top = x.tls
	return nil
}

// ThawTLS lets a frozen TLS layer go on. Of the two processes that have its state, only one may call it.
func (c *Conn) ThawTLS() {
	if records := c.movableTLS(); records != nil {
		records.Thaw()
		c.Wake() // no event announces what the layer has buffered
	}
}

// DiscardTLS wipes the keys for good. Call it before the other process is allowed to thaw its copy.
func (c *Conn) DiscardTLS() {
	if records := c.movableTLS(); records != nil {
		records.Discard()
	}
}
