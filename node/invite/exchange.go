package invite

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
)

// ServerName is the TLS name of the authority. Gateways get one label below the role name, and this has two, so no
// gateway can pose as the authority and collect secrets.
const ServerName = "invites.authority." + credentials.RoleName

const (
	maxMessageBytes = 32 << 10
	exchangeTimeout = 10 * time.Second
)

// Applicant describes the gateway that redeems an invite.
type Applicant struct {
	ID      fsm.GatewayID `json:"id,omitempty"`
	Cluster string        `json:"cluster,omitempty"` // that its data belongs to; empty without data
	Name    string        `json:"name,omitempty"`
	// AnyName allows a number to be appended to a name that is taken.
	AnyName bool `json:"any_name,omitempty"`
}

// request has either Secret and Applicant, or the Certificate to renew. Certificates and the CSR are DER.
type request struct {
	CSR         []byte    `json:"csr"`
	Secret      []byte    `json:"secret,omitempty"`
	Applicant   Applicant `json:"applicant"`
	Certificate []byte    `json:"certificate,omitempty"`
}

// reply has a Refusal or a Certificate. Only an invite gets the rest.
type reply struct {
	Refusal       string `json:"refusal,omitempty"`
	Certificate   []byte `json:"certificate,omitempty"`
	Authority     []byte `json:"authority,omitempty"`
	GossipKeys    []byte `json:"gossip_keys,omitempty"`
	GossipAddress string `json:"gossip_address,omitempty"`
}

var (
	errRefused = errors.New("refused")
	errForeign = errors.New("this gateway does not hold the expected authority: " +
		"it belongs to another installation, or the authority was moved or replaced")
)

// askAuthority sends one request, after the other side has proved that it is the pinned authority.
func askAuthority(ctx context.Context, address string, pin [sha256.Size]byte, req request) (reply, error) {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: ServerName,
		InsecureSkipVerify: true, // the root arrives in the handshake, so VerifyConnection verifies the chain
		VerifyConnection:   func(s tls.ConnectionState) error { return verifyAuthority(s.PeerCertificates, pin) },
	}}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return reply{}, fmt.Errorf("connect with TLS: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return reply{}, fmt.Errorf("send request: %w", err)
	}
	var r reply
	if err := readMessage(conn, &r); err != nil {
		return reply{}, fmt.Errorf("read reply: %w", err)
	}
	if r.Refusal != "" {
		return reply{}, fmt.Errorf("%w: %s", errRefused, r.Refusal)
	}
	return r, nil
}

// verifyAuthority accepts a certificate for ServerName that is followed by its issuer, the pinned root.
func verifyAuthority(chain []*x509.Certificate, pin [sha256.Size]byte) error {
	if len(chain) != 2 || sha256.Sum256(chain[1].Raw) != pin {
		return errForeign
	}
	roots := x509.NewCertPool()
	roots.AddCert(chain[1])
	if _, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, DNSName: ServerName}); err != nil {
		return fmt.Errorf("verify authority: %w", err)
	}
	return nil
}

func readMessage(r io.Reader, message any) error {
	return json.NewDecoder(io.LimitReader(r, maxMessageBytes)).Decode(message)
}
