package directory

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// record is what the directory knows of a session. device.Client and begun identify it.
type record struct {
	device session.DeviceHash
	begun  session.Moment
	place  session.Place
	tenant fsm.Tenant
	flags  flags
	names  string // see packNames; empty if the holder reports no presence
}

// flags describe a session. Only the low byte is sent.
type flags uint16

const (
	flagClean     flags = 1 << iota // the CONNECT asked for a new session
	flagTakeover                    // the session ends older ones, and yields to newer ones
	flagSharedKey                   // the hash of the device cannot be computed from its key
	flagQuiet                       // no online event was sent, because the device came back to the same place
	flagEnded
	flagReported
	flagAdopted   // the session was on another gateway, or in an earlier process
	flagRepeated  // its online event may have been repeated after that of a newer session
	flagOutlived  // set by the owner: an older session is still there, and was announced again
	flagQueued    // set by the owner: a query waits at the barrier
	flagConfirmed // set by the owner: it has passed the barrier
)

func (r *record) has(f flags) bool { return r.flags&f != 0 }

// identifyDevice starts a record. Takeover needs a key and a whole client identifier; presence needs only one of them.
func identifyDevice(key fsm.DeviceKey, clientID string) (r record) {
	var whole bool
	if r.device, whole = session.HashDevice(key, clientID); whole {
		r.flags = flagTakeover
	} else {
		sum := sha256.Sum256([]byte(packNames(key, clientID, "")))
		r.device = session.DeviceHash{Key: session.KeyHash(key), Client: binary.BigEndian.Uint64(sum[:])}
	}
	if key == "" {
		r.device.Key = r.device.Client // or one gateway would own all devices without a key
	} else if clientID != string(key) {
		r.flags |= flagSharedKey
	}
	return r
}

// packNames joins what an offline event needs after a crash of the holder. origin is empty unless the holder adopted
// the session. The client identifier is left out if it equals the key.
func packNames(key fsm.DeviceKey, clientID string, origin fsm.GatewayID) string {
	var room [128]byte
	b := room[:0]
	for i, text := range []string{string(key), string(origin), clientID} {
		if i < 2 || text != string(key) {
			b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
		}
	}
	return string(b)
}

func unpackNames(names string) (key fsm.DeviceKey, clientID string, origin fsm.GatewayID) {
	b := []byte(names)
	cutText := func(missing string) string {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return missing
		}
		text := string(b[n:][:size])
		b = b[n:][size:]
		return text
	}
	key = fsm.DeviceKey(cutText(""))
	origin = fsm.GatewayID(cutText(""))
	return key, cutText(string(key)), origin
}
