package limit

import (
	"hash/maphash"
	"net/netip"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Client describes a connection without its secrets.
type Client struct {
	Key      fsm.DeviceKey
	ClientID string
	IDTail   uint64 // see session.Info
	Username string
	Cluster  fsm.ClusterID // 0: not known yet
	Remote   netip.AddrPort
}

// Login is what the broker may judge a CONNECT by. The package keeps only a hash of it.
type Login struct {
	Client
	Password, AuthData     []byte
	CommonName, ServerName string
}

func describeSession(s *session.Session) Client {
	return Client{
		Key: s.Key, ClientID: s.ClientID(), IDTail: s.IDTail(), Username: s.Username(), Cluster: s.Place.Cluster, Remote: s.Remote(),
	}
}

// isNamed reports whether the client can be recognised when it connects again.
func (c *Client) isNamed() bool { return c.Key != "" || c.ClientID != "" }

// hashDevice includes the address, so that a copy of a device elsewhere does not spend the tokens of the original.
func (t *buckets) hashDevice(c *Client) uint64 {
	if c.Key == "" {
		return t.hashClientID(t.hashSource(c.Remote), c)
	}
	return hashWith(t, t.hashSource(c.Remote), c.Key)
}

func (t *buckets) hashClientID(id uint64, c *Client) uint64 {
	return hashWith(t, hashWith(t, id, c.ClientID), c.IDTail)
}

func (t *buckets) hashSource(remote netip.AddrPort) uint64 {
	return hashWith(t, 0, budget.SourceOf(remote.Addr()).As16())
}

// hashLogin returns the hash of the credentials and the address, and that of these with the device's names.
func (t *buckets) hashLogin(l *Login) (credentials, whole uint64) {
	secrets := [2]uint64{maphash.Bytes(t.seed, l.Password), maphash.Bytes(t.seed, l.AuthData)}
	credentials = hashWith(t, hashWith(t, t.hashSource(l.Remote), secrets), [3]string{l.Username, l.CommonName, l.ServerName})
	return credentials, t.hashClientID(hashWith(t, credentials, l.Key), &l.Client)
}
