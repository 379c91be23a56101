package tlsrecord

// Obstacle says in one word why a TLS connection cannot move to another process. It is empty if the connection can.
type Obstacle string

// The obstacles; see Explain.
const (
	ObstacleOff     Obstacle = "tls_off"
	ObstacleCipher  Obstacle = "tls_cipher"
	ObstacleFIPS    Obstacle = "tls_fips"
	ObstacleResumed Obstacle = "tls_resumed"
	ObstacleKeys    Obstacle = "tls_keys"
	ObstacleFailed  Obstacle = "tls_failed"
)

// Explain returns the reason in words for an operator.
func (o Obstacle) Explain() string {
	switch o {
	case ObstacleOff:
		return "tls.hand_over was off when the connection began"
	case ObstacleCipher:
		return "the TLS cipher suite is neither AES-GCM nor ChaCha20-Poly1305"
	case ObstacleFIPS:
		return "the gateway runs in FIPS 140 mode"
	case ObstacleResumed:
		return "the connection resumed a TLS 1.2 session"
	case ObstacleKeys:
		return "the keys of the TLS handshake could not be verified"
	case ObstacleFailed:
		return "the TLS connection has failed"
	}
	return string(o)
}
