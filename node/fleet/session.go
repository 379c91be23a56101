package fleet

import (
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
)

// session is one session as gateways send it to each other. Key and client identifier are bytes because they need not be UTF-8.
type session struct {
	ID         uint64         `cbor:"1,keyasint"`
	Key        []byte         `cbor:"2,keyasint,omitempty"`
	ClientID   []byte         `cbor:"3,keyasint,omitempty"`
	Cluster    fsm.ClusterID  `cbor:"4,keyasint,omitempty"`
	Node       fsm.NodeID     `cbor:"5,keyasint,omitempty"`
	Listener   string         `cbor:"6,keyasint,omitempty"`
	Remote     netip.AddrPort `cbor:"7,keyasint"`
	Since      int64          `cbor:"8,keyasint"` // Unix time in milliseconds
	Protocol   byte           `cbor:"9,keyasint,omitempty"`
	FromDevice uint64         `cbor:"10,keyasint,omitempty"`
	ToDevice   uint64         `cbor:"11,keyasint,omitempty"`
	Begun      int64          `cbor:"12,keyasint,omitempty"` // see connlog.Entry
	Tenant     fsm.Tenant     `cbor:"13,keyasint,omitzero"`
	Will       fsm.WillDigest `cbor:"14,keyasint,omitempty"`
	Username   []byte         `cbor:"15,keyasint,omitempty"`
	KeepAlive  uint16         `cbor:"16,keyasint,omitempty"`
	Messages   [2]uint64      `cbor:"17,keyasint,omitzero"`
	Detailed   bool           `cbor:"18,keyasint,omitempty"`
	Arriving   bool           `cbor:"19,keyasint,omitempty"`
}

func newSession(s *proxy.SessionInfo) session {
	return session{
		ID: s.ID, Key: []byte(s.Key), ClientID: []byte(s.ClientID), Cluster: s.Cluster, Node: s.Node, Listener: s.Listener, Remote: s.Remote,
		Since: s.Since.UnixMilli(), Protocol: s.Version, FromDevice: s.FromDevice, ToDevice: s.ToDevice, Begun: int64(s.Begun), Tenant: s.Tenant,
		Will: s.Will, Username: []byte(s.Username), KeepAlive: s.KeepAlive, Messages: s.Messages, Detailed: s.Detailed,
		Arriving: s.Arriving,
	}
}

// size is about how many bytes the session takes in an answer.
func (s *session) size() int {
	return 180 + len(s.Username) + len(s.Key) + len(s.ClientID) + len(s.Listener)
}

// json returns the session as the admin API shows it. id says where it is.
func (s *session) json(topo *fsm.Topology, id sessionID) client.Session {
	c := topo.ClusterByID(s.Cluster)
	out := client.Session{
		ID: id.String(), Key: string(s.Key), ClientID: string(s.ClientID), Node: api.NodeRef(c, s.Node), Gateway: string(id.gateway),
		Listener: s.Listener, Since: time.UnixMilli(s.Since).UTC(), Protocol: protocolName(s.Protocol), FromDevice: s.FromDevice, ToDevice: s.ToDevice,
		Username: string(s.Username),
	}
	if s.Detailed {
		out.Details = &client.SessionDetails{KeepAlive: s.KeepAlive, MessagesFromDevice: s.Messages[0], MessagesToDevice: s.Messages[1]}
	}
	if c != nil {
		out.Cluster = string(c.Name)
	}
	if g, ok := topo.Gateway(id.gateway); ok {
		out.GatewayName = g.Name
	}
	if s.Remote.IsValid() {
		out.Remote = s.Remote.String()
	}
	return out
}

// protocolName returns the MQTT version for a protocol level of CONNECT.
func protocolName(level byte) string {
	switch level {
	case 3:
		return "3.1"
	case 4:
		return "3.1.1"
	case 5:
		return "5.0"
	}
	return strconv.Itoa(int(level))
}

// sessionID names a session of any gateway. A gateway has another epoch after every start, so an old id never names a new session.
type sessionID struct {
	gateway fsm.GatewayID
	epoch   uint32
	number  uint64
}

// String returns the id as the admin API shows it: gateway, epoch and number, the last two in hexadecimal.
func (id sessionID) String() string {
	return string(id.gateway) + "." + strconv.FormatUint(uint64(id.epoch), 16) + "." + strconv.FormatUint(id.number, 16)
}

// maxGatewayID is the longest gateway id that is accepted in a session id.
const maxGatewayID = 64

// parseSessionID accepts what String returns and nothing else.
func parseSessionID(s string) (sessionID, bool) {
	rest, number, ok := cutLast(s)
	gateway, epoch, ok2 := cutLast(rest)
	if !ok || !ok2 || gateway == "" || len(gateway) > maxGatewayID {
		return sessionID{}, false
	}
	n, err := strconv.ParseUint(number, 16, 64)
	e, err2 := strconv.ParseUint(epoch, 16, 32)
	id := sessionID{gateway: fsm.GatewayID(gateway), epoch: uint32(e), number: n}
	if err != nil || err2 != nil || id.String() != s {
		return sessionID{}, false
	}
	return id, true
}

func cutLast(s string) (before, after string, ok bool) {
	i := strings.LastIndexByte(s, '.')
	if i < 0 {
		return "", "", false
	}
	return s[:i], s[i+1:], true
}
