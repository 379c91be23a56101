package session

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// A server ends the older of two sessions with one client identifier (5.0 [MQTT-3.1.4-3]). Brokers that know nothing of
// each other cannot do that, so the gateways do. They learn of newer sessions from the session directory, and end
// the older one if it is at another node. A node with both sessions takes over by itself.

// Begun is the notice of a new session that gateways send each other.
type Begun struct {
	Device DeviceHash
	At     Moment
	Node   fsm.NodeID
	Clean  bool       // its CONNECT asked for a new session (Clean Start)
	Tenant fsm.Tenant // unknown if the gateway is of an older release
}

// DeviceHash is the same for sessions with the same device key and the same client identifier.
type DeviceHash struct {
	Key    uint64 // KeyHash, which finds the session in a table
	Client uint64 // of a SHA-256 of both, so that nobody can choose a client identifier with the hash of another device
}

// HashDevice returns the hash of a device. ok is false if a value is missing, or if clientID may have been cut.
func HashDevice(key fsm.DeviceKey, clientID string) (d DeviceHash, ok bool) {
	if key == "" || clientID == "" || len(clientID) >= MaxClientID {
		return DeviceHash{}, false
	}
	var room [256]byte
	b := binary.BigEndian.AppendUint32(room[:0], uint32(len(key)))
	sum := sha256.Sum256(append(append(b, key...), clientID...))
	return DeviceHash{Key: KeyHash(key), Client: binary.BigEndian.Uint64(sum[:])}, true
}

// Notice describes the session, whose device has the hash d.
func (s *Session) Notice(d DeviceHash) Begun {
	return Begun{Device: d, At: s.Begun, Node: s.Place.Node, Clean: s.flags&flagClean != 0, Tenant: s.Tenant}
}

// YieldTo ends the session if its device has a newer one at another node. The will is treated as one server would
// (5.0 §3.1.2.5): it is published, unless it has a delay and the new session continues the old one.
func (s *Session) YieldTo(b Begun) {
	if s.Begun < b.At && s.Place.Node != b.Node {
		will := b.Clean || s.flags&flagDelayedWill == 0
		s.Close(&Ending{Cause: relay.CauseDuplicate, Code: mqtt.CodeSessionTakenOver, Will: will})
	}
}

// Newest returns the last session of a device that accept agrees to, nil if there is none. accept runs under a lock
// and may be nil.
func (t *Table) Newest(key fsm.DeviceKey, clientID string, accept func(*Session) bool) *Session {
	client, filed := clientHash(key, clientID)
	hash := KeyHash(key)
	sh := t.shardOf(hash)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if filed {
		return sh.newestByClient(client, accept)
	}
	if clientID != string(key) {
		return nil
	}
	return sh.newestByKey(hash, key, accept)
}

// NewestOfHash is Newest for a device that another gateway names.
func (t *Table) NewestOfHash(d DeviceHash, accept func(*Session) bool) *Session {
	sh := t.shardOf(d.Key)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if first := sh.byKey[d.Key]; first != nil && sh.byClient[d.Client] == nil {
		if have, _ := HashDevice(first.Key, string(first.Key)); have == d {
			return sh.newestByKey(d.Key, first.Key, accept)
		}
	}
	return sh.newestByClient(d.Client, accept)
}

func (sh *shard) newestByClient(hash uint64, accept func(*Session) bool) *Session {
	s := sh.byClient[hash]
	for s != nil && accept != nil && !accept(s) {
		s = s.details.older
	}
	return s
}

// newestByKey looks for a session whose client identifier is its key, among ScanBatch sessions at most: others with the
// same key are rare, unless the key is a user name.
func (sh *shard) newestByKey(hash uint64, key fsm.DeviceKey, accept func(*Session) bool) *Session {
	first := sh.byKey[hash]
	for s, i := first, 0; s != nil && i < ScanBatch; i++ {
		if s = s.prev; s.Key == key && s.flags&flagOwnClientID == 0 && (accept == nil || accept(s)) {
			return s
		}
		if s == first {
			break
		}
	}
	return nil
}
