// Package tlsrecord is a TLS record layer whose state can move to another process. It speaks TLS 1.3 (RFC 8446) and
// TLS 1.2 (RFC 5246) with AES-GCM and ChaCha20-Poly1305, as a server or a client.
//
// It has no handshake, no certificates and no ciphers of its own. [Handshake] lets crypto/tls do all of that, takes
// the traffic secrets from its key log, and continues with a [Conn]. If it cannot, the caller gets the connection of
// crypto/tls and an [Obstacle] that says why.
//
// A Conn sends the same bytes as crypto/tls would, and has the same limits. It differs in four points. It refuses a
// ChangeCipherSpec after a TLS 1.3 handshake, as RFC 8446 §5 demands. It refuses renegotiation at the first byte. It
// skips session tickets without parsing them. And it sends nothing after close_notify.
//
// # Nonces
//
// The nonce of a record follows from its sequence number. Two records with one key and one nonce reveal their
// contents and allow forgeries, so only one copy of a connection may ever send:
//
//	old process                        new process
//	Freeze   ────────── State ───────▶ Import, which returns a frozen Conn
//	         ◀──────── confirm ───────
//	Discard  ─────────── go ─────────▶ Thaw
//
// A frozen Conn seals nothing, not even an alert. The old process may call [Conn.Thaw] in place of [Conn.Discard].
// After Discard it has no keys, so a lost "go" costs the connection but never repeats a nonce.
package tlsrecord
