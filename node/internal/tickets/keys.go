// Package tickets holds the keys that encrypt TLS session tickets, and shares them among the gateways.
//
// Each gateway makes its own random key, replaces it regularly, and keeps copies of all other gateways' keys. So there
// is nothing to agree on: resumption needs no leader, and a ticket outlives the gateway that issued it. A missing key
// costs a full handshake and nothing else.
//
// Keys live only in memory. They leave a process in two ways: encrypted for another gateway (exchange.go), and over the
// private socket pair to the successor of an upgrade. Package listenertls decides what a ticket contains and allows.
package tickets

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	idBytes = 8
	// maxKeys bounds the memory if a gateway restarts in a loop. A running gateway has up to nine.
	maxKeys = 4096
	// maxRotation keeps the tickets of a key far below the 2^32 that random nonces allow.
	maxRotation = 24 * time.Hour
)

// key passes between releases, as the fields of an encoding/binary record.
type key struct {
	ID      uint64
	Expires int64 // Unix seconds
	Secret  [32]byte
}

// Keys are the ticket keys that one gateway knows. Any goroutine may use them.
type Keys struct {
	lifetime time.Duration // of a ticket
	ciphers  sync.Map      // cipher.AEAD by cipherID; dropOldKeys empties it

	mu       sync.RWMutex
	all      map[uint64]key
	own      key // for new tickets
	rotateAt time.Time
}

// NewKeys makes the first key for tickets of the given lifetime. With a lifetime of 0 there are never any keys.
func NewKeys(lifetime time.Duration) *Keys {
	k := &Keys{lifetime: lifetime, all: map[uint64]key{}}
	if lifetime > 0 {
		k.rotateIfDue()
	}
	return k
}

func (k *Keys) rotationInterval() time.Duration { return min(k.lifetime/4, maxRotation) }

// rotateIfDue forgets expired keys. It reports whether it has replaced this gateway's own key.
func (k *Keys) rotateIfDue() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer k.dropOldKeys()
	now := time.Now()
	if now.Before(k.rotateAt) && now.Add(k.lifetime).Unix() <= k.own.Expires { // the second fails if the clock jumps
		return false
	}
	var id [idBytes]byte
	_, _ = rand.Read(id[:]) // never fails
	k.rotateAt = now.Add(k.rotationInterval())
	k.own = key{ID: binary.BigEndian.Uint64(id[:]), Expires: k.rotateAt.Add(k.lifetime + repairInterval).Unix()}
	_, _ = rand.Read(k.own.Secret[:])
	k.all[k.own.ID] = k.own
	return true
}

// dropOldKeys needs mu.
func (k *Keys) dropOldKeys() {
	k.ciphers.Clear()
	now := time.Now().Unix()
	oldestFirst := func(a, b key) int { return cmp.Compare(a.Expires, b.Expires) }
	for _, old := range slices.SortedFunc(maps.Values(k.all), oldestFirst) {
		if old.ID != k.own.ID && (old.Expires < now || len(k.all) > maxKeys) {
			delete(k.all, old.ID)
		}
	}
}

type cipherID struct {
	key     uint64
	binding string
}

func (k *Keys) findCipher(from key, binding []byte) (cipher.AEAD, error) {
	if cached, ok := k.ciphers.Load(cipherID{from.ID, string(binding)}); ok {
		return cached.(cipher.AEAD), nil
	}
	aead, err := from.deriveCipher(binding)
	if err == nil {
		k.ciphers.Store(cipherID{from.ID, string(binding)}, aead)
	}
	return aead, err
}

func (k key) deriveCipher(binding []byte) (cipher.AEAD, error) {
	derived, err := hkdf.Key(sha256.New, slices.Concat(k.Secret[:], binding), nil, "turnout session ticket", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(derived)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Seal implements listenertls.TicketKeys. A ticket is the ID of the key, followed by the state under AES-256-GCM.
func (k *Keys) Seal(binding, state []byte) ([]byte, error) {
	k.mu.RLock()
	own := k.own
	k.mu.RUnlock()
	aead, err := k.findCipher(own, binding)
	if err != nil {
		return nil, err
	}
	return aead.Seal(binary.BigEndian.AppendUint64(nil, own.ID), nil, state, nil), nil
}

// Open implements listenertls.TicketKeys.
func (k *Keys) Open(binding, ticket []byte) (state []byte, knownKey bool) {
	if len(ticket) < idBytes {
		return nil, false
	}
	found, ok := k.findKey(binary.BigEndian.Uint64(ticket))
	if !ok {
		return nil, false
	}
	if aead, err := k.findCipher(found, binding); err == nil {
		state, _ = aead.Open(nil, nil, ticket[idBytes:], nil) // nil after an error
	}
	return state, true
}

func (k *Keys) findKey(id uint64) (key, bool) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	found, ok := k.all[id]
	return found, ok
}

func (k *Keys) listIDs() []uint64 {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return slices.Collect(maps.Keys(k.all))
}

// Export returns the keys in clear, except those with the given IDs. The result must reach no file and no log.
func (k *Keys) Export(except ...uint64) (data []byte) {
	k.mu.RLock()
	all := maps.Clone(k.all)
	k.mu.RUnlock()
	for _, id := range except {
		delete(all, id)
	}
	for _, one := range all {
		data, _ = binary.Append(data, binary.BigEndian, one) // a key has a fixed size
	}
	return data
}

// Import adds the keys of an Export. They only open tickets.
func (k *Keys) Import(data []byte) {
	if k.lifetime == 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for record := range slices.Chunk(data, binary.Size(key{})) {
		var one key
		_, err := binary.Decode(record, binary.BigEndian, &one)
		if _, known := k.all[one.ID]; err == nil && !known {
			k.all[one.ID] = one
		}
	}
	k.dropOldKeys()
}
