package invite

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/liblog"
)

// Cluster is the cluster of gateways as the gateway with the authority sees it.
type Cluster struct {
	ID                         string // empty until it is founded
	PeerAddress, GossipAddress string // of the gateway with the authority
	Members                    []Member
}

// Member is a gateway of the cluster.
type Member struct {
	ID    fsm.GatewayID
	Name  string
	Alive bool
}

// Authority creates invites and signs certificates. Its methods may be called from any goroutine.
type Authority struct {
	// CheckIssuer returns an error if this gateway must not issue anything. Set it before the first request.
	CheckIssuer func() error
	// IsRemoved reports whether a gateway was removed although Members still has it. Set it before the first request.
	IsRemoved func(fsm.GatewayID) bool

	dir     Dir
	ca      *credentials.Authority
	server  tls.Certificate // for ServerName; its key is never stored
	cluster func() Cluster
	now     func() time.Time
	log     *slog.Logger
	repeats liblog.Repeats

	mu sync.Mutex // held from reading the file of invites to writing it
}

// OpenAuthority reads the authority. The error is fs.ErrNotExist if this gateway does not have its key.
func (d Dir) OpenAuthority(cluster func() Cluster, now func() time.Time, log *slog.Logger) (*Authority, error) {
	if _, err := os.Stat(d.path(fileAuthorityKey)); err != nil {
		return nil, err
	}
	ca, err := credentials.OpenAuthority(string(d), now())
	if err != nil {
		return nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make key: %w", err)
	}
	root := ca.Certificate()
	der, err := ca.Sign(pkix.Name{CommonName: ServerName}, []string{ServerName}, key.Public(), now(), root.NotAfter)
	if err != nil {
		return nil, err
	}
	server := tls.Certificate{Certificate: [][]byte{der, root.Raw}, PrivateKey: key}
	return &Authority{
		CheckIssuer: func() error { return nil }, IsRemoved: func(fsm.GatewayID) bool { return false },
		dir: d, ca: ca, server: server, cluster: cluster, now: now, log: log,
	}, nil
}

// TLSConfig returns the configuration for connections to ServerName.
func (a *Authority) TLSConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{a.server}, SessionTicketsDisabled: true,
	}
}

// Serve answers one request. The caller sets a deadline and closes the connection.
func (a *Authority) Serve(conn net.Conn) {
	var req request
	if readMessage(conn, &req) != nil {
		return
	}
	log := a.log.With("remote", conn.RemoteAddr().String())
	r, err := a.answerRequest(req, log)
	if err != nil {
		r = reply{Refusal: err.Error()}
		if !a.repeats.Quiet("refused") {
			log.Warn("certificate refused", "reason", err)
		}
	}
	_ = json.NewEncoder(conn).Encode(r) // the gateway may ask again
}

func (a *Authority) answerRequest(req request, log *slog.Logger) (reply, error) {
	csr, err := x509.ParseCertificateRequest(req.CSR)
	if err != nil || csr.PublicKeyAlgorithm != x509.ECDSA || csr.CheckSignature() != nil {
		return reply{}, errors.New("the certificate request must be signed with its ECDSA key")
	}
	if req.Certificate != nil {
		return a.renewCertificate(req.Certificate, csr, log)
	}
	return a.redeemInvite(req, csr, log)
}

// renewCertificate signs the same key, name and id again, as long as that gateway is a member.
func (a *Authority) renewCertificate(der []byte, csr *x509.CertificateRequest, log *slog.Logger) (reply, error) {
	old, err := x509.ParseCertificate(der)
	if err != nil || old.CheckSignatureFrom(a.ca.Certificate()) != nil {
		return reply{}, errors.New("the certificate is from another authority")
	}
	if !bytes.Equal(old.RawSubjectPublicKeyInfo, csr.RawSubjectPublicKeyInfo) {
		return reply{}, errors.New("the certificate belongs to another key")
	}
	id, label := fsm.GatewayID(old.Subject.SerialNumber), old.Subject.CommonName
	isOwner := func(m Member) bool { return m.ID == id && strings.EqualFold(m.Name, label) }
	if !slices.ContainsFunc(a.cluster().Members, isOwner) || a.IsRemoved(id) {
		return reply{}, errors.New("the gateway is not a member of the installation; it needs a new invite")
	}
	if err := a.CheckIssuer(); err != nil {
		return reply{}, err
	}
	if der, err = signGateway(a.ca, id, label, csr.PublicKey, a.now()); err != nil {
		return reply{}, err
	}
	log.Info("certificate renewed", "name", label, "member", id)
	return reply{Certificate: der}, nil
}

// signGateway puts the id into the certificate, so that a removed gateway cannot renew once its name is used again.
func signGateway(
	ca *credentials.Authority, id fsm.GatewayID, label string, key crypto.PublicKey, now time.Time,
) ([]byte, error) {
	subject := pkix.Name{CommonName: label, SerialNumber: string(id)}
	return ca.Sign(subject, credentials.DNSNames(label), key, now, now.Add(certificateLife))
}
