package invite

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

// Files in a Dir.
const (
	fileCertificate  = "gateway.crt" // written last: with it, the directory is complete
	fileKey          = "gateway.key"
	fileAuthority    = "ca.crt"
	fileGossipKeys   = "gossip.keys"
	fileSeed         = "join"          // only on invited gateways
	fileUsedInvite   = "invite.sha256" // likewise; earlier releases did not write it
	fileAuthorityKey = "ca.key"        // only on the gateway with the authority
	fileInvites      = "invites.json"  // likewise

	maxFileBytes = 1 << 20
)

// Certificates renew early, so that a lost authority leaves the operator eleven months.
const (
	certificateLife = 365 * 24 * time.Hour
	renewAfter      = 30 * 24 * time.Hour
)

// Dir is the directory with a gateway's certificate and keys.
type Dir string

// DirIn returns the Dir of a data directory.
func DirIn(dataDir string) Dir { return Dir(filepath.Join(dataDir, "tls")) }

func (d Dir) path(file string) string { return filepath.Join(string(d), file) }

// Files returns the value for peer.tls.
func (d Dir) Files() credentials.Files {
	return credentials.Files{CertFile: d.path(fileCertificate), KeyFile: d.path(fileKey), CAFile: d.path(fileAuthority)}
}

// GossipKeysFile returns the value for peer.gossip_keys_file.
func (d Dir) GossipKeysFile() string { return d.path(fileGossipKeys) }

// Certificate reads the gateway's certificate. The error is fs.ErrNotExist if it has none yet.
func (d Dir) Certificate() (*x509.Certificate, error) {
	der, err := d.readPEM(fileCertificate)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// Seed returns the gossip address of the gateway that invited this one, empty if none did.
func (d Dir) Seed() (string, error) {
	text, err := durable.ReadFile(d.path(fileSeed), maxFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// HasOtherAuthority reports whether the directory trusts another authority than the token does.
func (d Dir) HasOtherAuthority(t Token) bool {
	der, err := d.readPEM(fileAuthority)
	return err == nil && sha256.Sum256(der) != t.pin
}

// CreateAuthority creates an authority, a gossip key and the certificate of the first gateway.
func (d Dir) CreateAuthority(id fsm.GatewayID, label string) error {
	key, err := d.ensureKey()
	if err != nil {
		return err
	}
	ca, err := credentials.OpenAuthority(string(d), time.Now())
	if err != nil {
		return err
	}
	der, err := signGateway(ca, id, label, key.Public(), time.Now())
	if err != nil {
		return err
	}
	return d.writePEM(fileCertificate, "CERTIFICATE", der)
}

// Redeem exchanges an invite for a certificate and the gossip keys. If the reply is lost, it may be repeated with the
// same token and directory.
func (d Dir) Redeem(ctx context.Context, t Token, who Applicant) error {
	csr, err := d.createCSR()
	if err != nil {
		return err
	}
	r, err := askAuthority(ctx, t.address, t.pin, request{CSR: csr, Secret: t.secret[:], Applicant: who})
	if err != nil {
		return fmt.Errorf("redeem invite at %s: %w", t.address, err)
	}
	if err := errors.Join(
		d.writePEM(fileAuthority, "CERTIFICATE", r.Authority),
		durable.WriteFile(d.path(fileGossipKeys), r.GossipKeys),
		d.rememberInvite(t),
		durable.WriteFile(d.path(fileSeed), []byte(r.GossipAddress+"\n")),
	); err != nil {
		return err
	}
	return d.writePEM(fileCertificate, "CERTIFICATE", r.Certificate)
}

// Renew replaces the certificate if that is due, also after it has expired. It looks for the authority at the given
// peer addresses. The key stays, so that a crash cannot leave a certificate without its key.
func (d Dir) Renew(ctx context.Context, addresses []string, now time.Time) (renewed bool, err error) {
	old, err := d.Certificate()
	if err != nil || now.Sub(old.NotBefore) < renewAfter {
		return false, err
	}
	root, err := d.readPEM(fileAuthority)
	if err != nil {
		return false, err
	}
	csr, err := d.createCSR()
	if err != nil {
		return false, err
	}
	failure := errors.New("no gateway with the authority answers")
	for _, address := range addresses {
		r, err := askAuthority(ctx, address, sha256.Sum256(root), request{CSR: csr, Certificate: old.Raw})
		if err == nil {
			err = d.writePEM(fileCertificate, "CERTIFICATE", r.Certificate)
			return err == nil, err
		}
		if errors.Is(err, errRefused) {
			return false, err
		}
		if !errors.Is(err, errForeign) {
			failure = fmt.Errorf("%w; %s: %w", failure, address, err)
		}
	}
	return false, failure
}

// createCSR returns a request that only proves possession of the key. The authority chooses the names.
func (d Dir) createCSR() ([]byte, error) {
	key, err := d.ensureKey()
	if err != nil {
		return nil, err
	}
	return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
}

// ensureKey reads the gateway's private key, or creates it.
func (d Dir) ensureKey() (*ecdsa.PrivateKey, error) {
	der, err := d.readPEM(fileKey)
	if err == nil {
		return x509.ParseECPrivateKey(der)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make key: %w", err)
	}
	if der, err = x509.MarshalECPrivateKey(key); err != nil {
		return nil, fmt.Errorf("encode key: %w", err)
	}
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, fmt.Errorf("make directory: %w", err)
	}
	return key, d.writePEM(fileKey, "EC PRIVATE KEY", der)
}

func (d Dir) readPEM(file string) ([]byte, error) {
	text, err := durable.ReadFile(d.path(file), maxFileBytes)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("read %s: not a PEM file", d.path(file))
	}
	return block.Bytes, nil
}

func (d Dir) writePEM(file, kind string, der []byte) error {
	return durable.WriteFile(d.path(file), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}
