package tlsrecord

import (
	"bytes"
	"crypto/tls"
)

// masterLabel begins this package's entry in tls.SessionState.Extra.
const masterLabel = "tlsrecord1"

// carryMasterSecret lets a server take over resumed sessions of TLS 1.2. crypto/tls logs their master secret only in the
// full handshake. The encrypted ticket has the secret anyway, but in a private format, so it gets a second copy.
func (h *handshake) carryMasterSecret(config *tls.Config) {
	wrap, unwrap := config.WrapSession, config.UnwrapSession
	if wrap == nil || unwrap == nil {
		return
	}
	config.WrapSession = func(state tls.ConnectionState, session *tls.SessionState) ([]byte, error) {
		if state.Version == tls.VersionTLS12 && h.secrets.master != nil {
			entry := append([]byte(masterLabel), h.secrets.master...)
			session.Extra = append(session.Extra, entry)
		}
		return wrap(state, session)
	}
	config.UnwrapSession = func(ticket []byte, state tls.ConnectionState) (*tls.SessionState, error) {
		session, err := unwrap(ticket, state)
		if session == nil {
			return nil, err
		}
		for _, entry := range session.Extra {
			if master, ok := bytes.CutPrefix(entry, []byte(masterLabel)); ok { // a full handshake overwrites both
				h.secrets.master, h.secrets.clientRandom = bytes.Clone(master), h.tap.received.helloRandom()
			}
		}
		return session, err
	}
}
