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
	Username string
	Cluster  fsm.ClusterID // 0: not known yet
	Remote   netip.AddrPort
}

// Login is what the broker may judge a CONNECT by. The package keeps only a hash of it.
type Login struct {
	Client
	RestOfID               []byte // what Client lacks of a long client identifier
	Password, AuthData     []byte
	CommonName, ServerName string
}

func describeSession(s *session.Session) Client {
	return Client{Key: s.Key, ClientID: s.ClientID(), Username: s.Username(), Cluster: s.Place.Cluster, Remote: s.Remote()}
}

// isNamed reports whether the client can be recognised when it connects again.
func (c *Client) isNamed() bool { return c.Key != "" || c.ClientID != "" }

// hashDevice includes the address, so that a copy of a device elsewhere does not spend the tokens of the original.
func (t *buckets) hashDevice(c *Client) uint64 {
	name := string(c.Key)
	if name == "" {
		name = c.ClientID
	}
	return hashWith(t, t.hashSource(c.Remote), name)
}

func (t *buckets) hashSource(remote netip.AddrPort) uint64 {
	return hashWith(t, 0, budget.SourceOf(remote.Addr()).As16())
}

// hashLogin returns the hash of the credentials and the address, and that of these with the device's names.
func (t *buckets) hashLogin(l *Login) (credentials, whole uint64) {
	secrets := [2]uint64{maphash.Bytes(t.seed, l.Password), maphash.Bytes(t.seed, l.AuthData)}
	credentials = hashWith(t, hashWith(t, t.hashSource(l.Remote), secrets), [3]string{l.Username, l.CommonName, l.ServerName})
	return credentials, t.addRestOfID(hashWith(t, credentials, [2]string{string(l.Key), l.ClientID}), l)
}

// addRestOfID tells devices without a key apart whose long client identifiers begin alike. Sessions keep only that
// beginning, so this works only for connects.
func (t *buckets) addRestOfID(hash uint64, l *Login) uint64 {
	if l.Key != "" || len(l.RestOfID) == 0 {
		return hash
	}
	return hashWith(t, hash, maphash.Bytes(t.seed, l.RestOfID))
}
