package listenertls

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// TicketKeys encrypt session tickets. binding is a secret of the listener, without which the keys open no ticket.
type TicketKeys interface {
	Seal(binding, state []byte) (ticket []byte, err error)
	// Open returns no state if the key is unknown, the binding differs, or the ticket was changed.
	Open(binding, ticket []byte) (state []byte, knownKey bool)
}

// Resumption is what a listener with Config.ResumeFor needs from its gateway.
type Resumption struct {
	Listener string // its name
	Keys     TicketKeys
	Count    func(TicketResult) // called from any goroutine, for each handshake whose certificate is accepted
}

// TicketResult says whether a handshake resumed a session, or why not.
type TicketResult string

const (
	ticketResumed    TicketResult = "resumed"
	ticketAbsent     TicketResult = "no_ticket"
	ticketUnknownKey TicketResult = "unknown_key"
	ticketOtherRules TicketResult = "other_settings"
	ticketExpired    TicketResult = "expired"
	ticketDeclined   TicketResult = "declined" // for its certificate, server name, version or cipher suite
)

// TicketResults lists all values of TicketResult.
func TicketResults() []TicketResult {
	return []TicketResult{ticketResumed, ticketAbsent, ticketUnknownKey, ticketOtherRules, ticketExpired, ticketDeclined}
}

const (
	// maxResumeFor is the limit of RFC 8446 §4.6.1.
	maxResumeFor = 7 * 24 * time.Hour
	// maxClockSkew is how far the clock of the issuing gateway may be ahead.
	maxClockSkew = 5 * time.Minute
	// maxTicketBytes leaves room for the rest of a ClientHello in one record.
	maxTicketBytes = 12 << 10
	// ticketFraming is more than a NewSessionTicket message adds to its ticket.
	ticketFraming = 32
)

// computeBinding digests what must be equal where a ticket is issued and where it is used.
//
// That includes the listener's private key. A ticket vouches for a client certificate, so ticket keys alone must not be
// enough to forge one: a removed gateway still has them, and a peer port without TLS authenticates no caller. It also
// lets the operator void all tickets at once, by the step that follows a break-in anyway.
func (s *Server) computeBinding(files *loadedFiles) ([]byte, error) {
	private, err := x509.MarshalPKCS8PrivateKey(files.config.Certificates[0].PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("encode key_file %s: %w", s.cfg.KeyFile, err)
	}
	defer clear(private)
	var authorities [][]byte
	for _, ca := range files.authorities {
		authorities = append(authorities, ca.Raw)
	}
	slices.SortFunc(authorities, bytes.Compare)
	digest := sha256.New()
	fmt.Fprintf(digest, "1 %q %d %t ", s.resumption.Listener, files.config.ClientAuth, s.cfg.HandOver) // 1 is the format
	for _, der := range append(authorities, private) {                                                 // DER states its own length
		digest.Write(der)
	}
	return digest.Sum(nil), nil
}

// resumer handles the tickets of one handshake. A ticket that it declines leads to a full handshake, never to an error.
// crypto/tls then checks the version, the cipher suite and the expiry of each certificate in the chain.
type resumer struct {
	server *Server
	files  *loadedFiles
	result TicketResult
	// verified is when the session of the offered ticket had its full handshake. A new ticket inherits the time, so that
	// a chain of resumptions ends.
	verified time.Time
}

// newResumingConfig returns the configuration for one handshake.
func (s *Server) newResumingConfig(files *loadedFiles) *tls.Config {
	r := &resumer{server: s, files: files, result: ticketAbsent}
	c := files.config.Clone()
	c.WrapSession, c.UnwrapSession, c.VerifyConnection = r.issueTicket, r.openTicket, r.verifyConnection
	return c
}

func (r *resumer) issueTicket(state tls.ConnectionState, session *tls.SessionState) (_ []byte, err error) {
	t := ticket{verified: time.Now(), serverName: state.ServerName}
	if state.DidResume {
		t.verified = r.verified
	}
	if len(state.VerifiedChains) > 0 {
		for _, cert := range state.VerifiedChains[0] {
			t.chain = append(t.chain, certificateID{string(cert.RawIssuer), cert.SerialNumber.Text(16)})
		}
	}
	if t.session, err = session.Bytes(); err != nil {
		return nil, err
	}
	plain := t.encode()
	sealed, err := r.server.resumption.Keys.Seal(r.files.binding, plain)
	clear(plain)
	clear(t.session)
	if len(sealed)+ticketFraming > min(maxTicketBytes, cmp.Or(r.server.cfg.MaxRecordSize, maxTicketBytes)) {
		return []byte{0}, nil // crypto/tls has to send something, and the client could not handle the real ticket
	}
	return sealed, err
}

func (r *resumer) openTicket(sealed []byte, state tls.ConnectionState) (*tls.SessionState, error) {
	if len(sealed) <= 1 {
		return nil, nil
	}
	plain, knownKey := r.server.resumption.Keys.Open(r.files.binding, sealed)
	t, ok := decodeTicket(plain)
	r.result = ticketDeclined
	switch age := time.Since(t.verified); {
	case !knownKey:
		r.result = ticketUnknownKey
	case !ok:
		r.result = ticketOtherRules
	case age > r.server.cfg.ResumeFor || age < -maxClockSkew:
		r.result = ticketExpired
	case t.serverName != state.ServerName: // RFC 6066 §3
	case slices.ContainsFunc(t.chain, r.files.revoked.isListed):
		// verifyConnection would refuse the device. In a full handshake it can show a new certificate.
	default:
		if session, err := tls.ParseSessionState(t.session); err == nil {
			r.verified = t.verified
			return session, nil
		}
	}
	return nil, nil
}

// verifyConnection also runs in a resumed handshake, with the chains from the ticket.
func (r *resumer) verifyConnection(state tls.ConnectionState) error {
	if err := r.files.revoked.verifyConnection(state); err != nil {
		return err
	}
	if state.DidResume {
		r.result = ticketResumed
	}
	r.server.resumption.Count(r.result)
	return nil
}
