package events

import (
	"net/netip"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// Connection is a connlog.Entry as gateways send it to each other. What comes from devices is bytes because it need not be UTF-8.
type Connection struct {
	Event    uint8          `cbor:"1,keyasint"`
	Count    uint32         `cbor:"2,keyasint"`
	First    int64          `cbor:"3,keyasint"` // Unix time in milliseconds
	Last     int64          `cbor:"4,keyasint"`
	Reason   string         `cbor:"5,keyasint,omitempty"`
	Text     []byte         `cbor:"6,keyasint,omitempty"`
	Key      []byte         `cbor:"7,keyasint,omitempty"`
	ClientID []byte         `cbor:"8,keyasint,omitempty"`
	Username []byte         `cbor:"9,keyasint,omitempty"`
	Source   netip.AddrPort `cbor:"10,keyasint"`
	Listener string         `cbor:"11,keyasint,omitempty"`
	Protocol string         `cbor:"12,keyasint,omitempty"`
	Cluster  string         `cbor:"13,keyasint,omitempty"`
	Node     string         `cbor:"14,keyasint,omitempty"`
	Tries    []try          `cbor:"15,keyasint,omitempty"`
	Begun    int64          `cbor:"16,keyasint,omitempty"`
	Detail   string         `cbor:"17,keyasint,omitempty"`
}

type try struct {
	Node   string `cbor:"1,keyasint"`
	Reason string `cbor:"2,keyasint"`
	Text   []byte `cbor:"3,keyasint,omitempty"`
}

// NewConnection prepares an entry for another gateway.
func NewConnection(e *connlog.Entry) Connection {
	c := Connection{
		Event: uint8(e.Event), Count: e.Count, First: e.First.UnixMilli(), Last: e.Last.UnixMilli(), Reason: e.Reason, Detail: e.Detail, Text: []byte(e.Text),
		Key: []byte(e.Key), ClientID: []byte(e.ClientID), Username: []byte(e.Username), Source: e.Source, Listener: e.Listener, Protocol: e.Protocol,
		Cluster: e.Cluster, Node: e.Node, Begun: e.Begun,
	}
	for _, t := range e.Tries {
		c.Tries = append(c.Tries, try{Node: t.Node, Reason: t.Reason, Text: []byte(t.Text)})
	}
	return c
}

// Size is about how many bytes the entry takes in an answer.
func (c *Connection) Size() int {
	n := 256 + len(c.Text) + len(c.Key) + len(c.ClientID) + len(c.Username)
	for i := range c.Tries {
		n += 64 + len(c.Tries[i].Text)
	}
	return n
}

// JSON returns the entry as the admin API shows it.
func (c *Connection) JSON() client.Connection {
	out := client.Connection{
		Event: connlog.Event(c.Event).String(), Reason: c.Reason, Detail: c.Detail, Cause: string(c.Text), Count: c.Count, First: time.UnixMilli(c.First).UTC(),
		Last: time.UnixMilli(c.Last).UTC(), Key: string(c.Key), ClientID: string(c.ClientID), Username: string(c.Username), Listener: c.Listener,
		Protocol: c.Protocol, Cluster: c.Cluster, Node: c.Node,
	}
	if c.Source.IsValid() {
		out.Remote = c.Source.String()
	}
	for _, t := range c.Tries {
		out.Attempts = append(out.Attempts, client.ConnectionAttempt{Node: t.Node, Reason: t.Reason, Cause: string(t.Text)})
	}
	return out
}
