package fsm

import "github.com/cespare/xxhash/v2"

// WillDigest recognises the will of a connection in a message, without keeping it. Zero stands for no will, or an
// unknown one. Gateways exchange it, so all must compute the same one.
type WillDigest uint32

// DigestWill returns the digest of a will. A retained will covers its whole topic, which holds the state of the device.
// Another will covers only its payload, because the topic may have other messages too.
func DigestWill(topic, payload []byte, retain bool) WillDigest {
	sum := xxhash.Sum64(topic)
	if !retain {
		sum = sum*31 + xxhash.Sum64(payload)
	}
	return WillDigest(max(1, uint32(sum)))
}

// Covers reports whether a message is the will, or has the topic of a retained one.
func (d WillDigest) Covers(topic, payload []byte) bool {
	return d != 0 && (d == DigestWill(topic, nil, true) || d == DigestWill(topic, payload, false))
}
