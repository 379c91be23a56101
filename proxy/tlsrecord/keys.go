package tlsrecord

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"hash"
	"slices"

	"golang.org/x/crypto/chacha20poly1305"
)

// algorithm is the part of a cipher suite that matters after the handshake. The values are in the state format.
type algorithm uint8

const (
	aes128GCM algorithm = 1
	aes256GCM algorithm = 2
	chaCha20  algorithm = 3
)

// suite says how records are protected.
type suite struct {
	algorithm algorithm
	tls13     bool
}

// findSuite returns false for a cipher suite without AEAD. The padding check of CBC is hard to do in constant time, so
// it stays with crypto/tls.
func findSuite(state *tls.ConnectionState) (suite, bool) {
	s := suite{tls13: state.Version == tls.VersionTLS13}
	switch state.CipherSuite {
	case tls.TLS_AES_128_GCM_SHA256, tls.TLS_RSA_WITH_AES_128_GCM_SHA256,
		tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256:
		s.algorithm = aes128GCM
	case tls.TLS_AES_256_GCM_SHA384, tls.TLS_RSA_WITH_AES_256_GCM_SHA384,
		tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384:
		s.algorithm = aes256GCM
	case tls.TLS_CHACHA20_POLY1305_SHA256,
		tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256:
		s.algorithm = chaCha20
	}
	return s, s.algorithm != 0
}

func (s suite) keyBytes() int {
	if s.algorithm == aes128GCM {
		return 16
	}
	return 32
}

func (s suite) hash() (newHash func() hash.Hash, size int) {
	if s.algorithm == aes256GCM {
		return sha512.New384, sha512.Size384
	}
	return sha256.New, sha256.Size
}

// explicitNonceBytes is how much of the nonce travels in each record (RFC 5288 §3).
func (s suite) explicitNonceBytes() int {
	if s.tls13 || s.algorithm == chaCha20 {
		return 0
	}
	return 8
}

// overhead is what a record adds to its data, without the header.
func (s suite) overhead() int {
	if s.tls13 {
		return 1 + tagBytes // the content type is inside
	}
	return s.explicitNonceBytes() + tagBytes
}

// direction has the keys for sending or for receiving. Pass it by pointer: a stack trace prints arguments.
type direction struct {
	secret [sha512.Size384]byte // TLS 1.3: the traffic secret, for the next KeyUpdate
	key    [32]byte
	iv     [nonceBytes]byte // the part that an explicit nonce fills is zero
	seq    uint64           // of the next record
	cipher *recordCipher    // nil while the connection is idle
}

// recordCipher is an expanded key. It has room for the arguments of the AEAD, which would otherwise be allocated.
type recordCipher struct {
	aead       cipher.AEAD
	nonce      [nonceBytes]byte
	additional [8 + headerBytes]byte
}

// loadCipher expands the key if necessary.
func (d *direction) loadCipher(s suite) *recordCipher {
	switch key := d.key[:s.keyBytes()]; {
	case d.cipher != nil:
	case s.algorithm == chaCha20:
		d.cipher = &recordCipher{aead: must(chacha20poly1305.New(key))}
	default:
		d.cipher = &recordCipher{aead: must(cipher.NewGCM(must(aes.NewCipher(key))))}
	}
	return d.cipher
}

// setSecret derives the key and IV of TLS 1.3 (RFC 8446 §7.3) and restarts the sequence.
func (d *direction) setSecret(s suite, secret []byte) {
	*d = direction{}
	copy(d.secret[:], secret)
	expandLabel(s, d.key[:s.keyBytes()], secret, "key")
	expandLabel(s, d.iv[:], secret, "iv")
}

// updateKey moves on to the next traffic secret (RFC 8446 §7.2).
func (d *direction) updateKey(s suite) {
	_, size := s.hash()
	next := make([]byte, size)
	expandLabel(s, next, d.secret[:size], "traffic upd")
	d.setSecret(s, next)
	clear(next)
}

// expandLabel fills out by HKDF-Expand-Label with an empty context (RFC 8446 §7.1).
func expandLabel(s suite, out, secret []byte, label string) {
	label = "tls13 " + label
	info := string([]byte{0, byte(len(out)), byte(len(label))}) + label + "\x00"
	newHash, _ := s.hash()
	expanded := must(hkdf.Expand(newHash, secret, info, len(out)))
	copy(out, expanded)
	clear(expanded)
}

// expandMasterSecret derives the keys and IVs of TLS 1.2 (RFC 5246 §5 and §6.3).
func expandMasterSecret(s suite, client, server *direction, master, clientRandom, serverRandom []byte) {
	keyBytes, ivBytes := s.keyBytes(), nonceBytes-s.explicitNonceBytes()
	seed := slices.Concat([]byte("key expansion"), serverRandom, clientRandom)
	newHash, _ := s.hash()
	mac := hmac.New(newHash, master)
	block := make([]byte, 0, 2*sha512.Size384)
	for a := seed; len(block) < 2*(keyBytes+ivBytes); {
		mac.Reset()
		mac.Write(a)
		a = mac.Sum(nil)
		mac.Reset()
		mac.Write(a)
		mac.Write(seed)
		block = mac.Sum(block)
	}
	defer clear(block)
	for _, part := range [][]byte{client.key[:keyBytes], server.key[:keyBytes], client.iv[:ivBytes], server.iv[:ivBytes]} {
		block = block[copy(part, block):]
	}
}

// must is for calls that fail only with a wrong length or in FIPS mode. The lengths are constants, and there is no
// Conn in FIPS mode.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
