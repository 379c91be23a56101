package credentials

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

// Lifetimes in days.
const (
	DefaultDays   = 730 // of a certificate
	maxDays       = 3650
	authorityDays = 3650
)

// backdated is how far the clock of a gateway may be behind for a new certificate to be valid there at once.
const backdated = time.Hour

// Files that Init creates, beside <name>.crt and <name>.key of each gateway.
const (
	fileAuthority    = "ca.crt"
	fileAuthorityKey = "ca.key"
	fileGossipKeys   = "gossip.keys"
)

// InitOptions say what Init creates.
type InitOptions struct {
	Dir   string   // created if necessary
	Names []string // of gateways, each a DNS label; at least one
	Days  int      // how long a certificate is valid, 1 to 3650; 0 means DefaultDays
	Renew bool     // also create new certificates for names that have one
	Now   func() time.Time
}

// InitResult describes the directory afterwards. All paths are absolute.
type InitResult struct {
	CAFile, CAKeyFile, GossipKeysFile string
	CAMade, GossipKeysMade            bool // false: it existed
	Gateways                          []Gateway
}

// Gateway describes the files of one gateway.
type Gateway struct {
	Name, CertFile, KeyFile string
	State                   string    // "made", "kept" or "renewed"
	Until                   time.Time // when the certificate or its authority ends
}

// Init creates an authority that can vouch for nothing outside of [RoleName], a certificate for each gateway by name, and a gossip key. Run again
// on the same directory, it adds gateways under the same authority. It replaces no file, except certificates if Renew is set. Every file is
// readable for its owner alone. After an error some files may exist, each of them whole.
func Init(o InitOptions) (InitResult, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	o.Days = cmp.Or(o.Days, DefaultDays)
	labels, err := o.check()
	if err != nil {
		return InitResult{}, err
	}
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return InitResult{}, fmt.Errorf("find directory: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return InitResult{}, fmt.Errorf("make directory: %w", err)
	}
	r := InitResult{
		CAFile: filepath.Join(dir, fileAuthority), CAKeyFile: filepath.Join(dir, fileAuthorityKey), GossipKeysFile: filepath.Join(dir, fileGossipKeys),
	}
	ca, made, err := openAuthority(r.CAFile, r.CAKeyFile, o.Now())
	if err != nil {
		return r, err
	}
	r.CAMade = made
	if r.GossipKeysMade, err = makeGossipKeys(r.GossipKeysFile); err != nil {
		return r, err
	}
	for i, name := range o.Names {
		g := Gateway{Name: name, CertFile: filepath.Join(dir, labels[i]+".crt"), KeyFile: filepath.Join(dir, labels[i]+".key")}
		if err := ca.ensure(&g, labels[i], o); err != nil {
			return r, fmt.Errorf("certificate of %s: %w", name, err)
		}
		if err := ca.check(&g, o.Now); err != nil {
			return r, fmt.Errorf("certificate of %s: %w", name, err)
		}
		r.Gateways = append(r.Gateways, g)
	}
	return r, nil
}

// check returns the label of each name.
func (o *InitOptions) check() ([]string, error) {
	switch {
	case o.Dir == "":
		return nil, errors.New("directory: must not be empty")
	case len(o.Names) == 0:
		return nil, errors.New("names: at least one gateway must be named")
	case o.Days < 1 || o.Days > maxDays:
		return nil, fmt.Errorf("days: must be 1 to %d", maxDays)
	}
	var labels []string
	seen := map[string]bool{}
	for _, name := range o.Names {
		label, ok := Label(name)
		switch {
		case !ok:
			return nil, fmt.Errorf("names: %q is not a DNS label (letters, digits and hyphens, at most %d); %q would do", name, maxLabel, suggestLabel(name))
		case label == "ca":
			return nil, errors.New(`names: "ca" is the name of the authority`)
		case seen[label]:
			return nil, fmt.Errorf("names: %q is duplicated", name)
		}
		seen[label] = true
		labels = append(labels, label)
	}
	return labels, nil
}

// issuer is an authority that can sign.
type issuer struct {
	cert *x509.Certificate
	key  crypto.Signer
	file string
}

// openAuthority reads the authority, or creates one if neither certificate nor key exists.
func openAuthority(certFile, keyFile string, now time.Time) (ca *issuer, made bool, err error) {
	hasCert, hasKey, err := bothExist(certFile, keyFile)
	switch {
	case err != nil:
		return nil, false, err
	case !hasCert && !hasKey:
		ca, err = makeAuthority(certFile, keyFile, now)
		return ca, true, err
	case !hasKey:
		return nil, false, fmt.Errorf("open authority: %s exists, but %s does not: bring the key back, or begin in an empty directory", certFile, keyFile)
	case !hasCert:
		return nil, false, fmt.Errorf("open authority: %s exists, but %s does not: bring the certificate back, or begin in an empty directory", keyFile, certFile)
	}
	pair, err := textfile.LoadKeyPair(certFile, keyFile)
	if err != nil {
		return nil, false, fmt.Errorf("open authority: %w", err)
	}
	key, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, false, fmt.Errorf("open authority: %s is not the certificate of an authority", certFile)
	}
	if now.After(pair.Leaf.NotAfter) {
		return nil, false, fmt.Errorf("open authority: it ended at %s: begin in an empty directory", pair.Leaf.NotAfter.Format(time.RFC3339))
	}
	return &issuer{pair.Leaf, key, certFile}, false, nil
}

// makeAuthority creates an authority for gateways alone: name constraints (RFC 5280 section 4.2.1.10) limit it to RoleName and the names below, and
// it can have no further authorities below it. Each constraint covers one kind of name, so there is one for each kind.
func makeAuthority(certFile, keyFile string, now time.Time) (*issuer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make key: %w", err)
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "turnout peers"},
		NotBefore: now.Add(-backdated), NotAfter: now.AddDate(0, 0, authorityDays),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
		PermittedDNSDomainsCritical: true, PermittedDNSDomains: []string{RoleName}, PermittedEmailAddresses: []string{RoleName}, PermittedURIDomains: []string{RoleName},
		ExcludedIPRanges: []*net.IPNet{{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 32)}, {IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)}},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign authority: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse authority: %w", err)
	}
	private, err := encodeKey(key)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(writeNew(keyFile, private), writeNew(certFile, encodeCertificate(der))); err != nil {
		return nil, err
	}
	return &issuer{cert, key, certFile}, nil
}

// check reads the files as the gateway will.
func (ca *issuer) check(g *Gateway, now func() time.Time) error {
	m, err := load(Files{CertFile: g.CertFile, KeyFile: g.KeyFile, CAFile: ca.file}, g.Name, now)
	if err == nil && now().After(m.until) {
		err = fmt.Errorf("load certificate: %s ended at %s", g.CertFile, m.until.Format(time.RFC3339))
	}
	if err != nil {
		return fmt.Errorf("%w; --renew replaces it", err)
	}
	g.Until = m.until
	return nil
}

// ensure creates the files of one gateway if they do not exist or are to be renewed.
func (ca *issuer) ensure(g *Gateway, label string, o InitOptions) error {
	hasCert, hasKey, err := bothExist(g.CertFile, g.KeyFile)
	if err != nil {
		return err
	}
	put := writeNew
	switch {
	case !hasCert && !hasKey:
		g.State = "made"
	case o.Renew:
		g.State, put = "renewed", durable.WriteFile
	default:
		g.State = "kept"
		return nil
	}
	cert, key, err := ca.issue(label, o)
	if err != nil {
		return err
	}
	return errors.Join(put(g.KeyFile, key), put(g.CertFile, cert))
}

// issue creates a certificate and its key, both PEM. The certificate ends no later than the authority.
func (ca *issuer) issue(label string, o InitOptions) (cert, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("make key: %w", err)
	}
	now := o.Now()
	der, err := ca.Sign(pkix.Name{CommonName: label}, DNSNames(label), private.Public(), now, now.AddDate(0, 0, o.Days))
	if err != nil {
		return nil, nil, err
	}
	key, err = encodeKey(private)
	return encodeCertificate(der), key, err
}

// makeGossipKeys creates a file with one random key of 32 bytes. A file that exists must hold keys.
func makeGossipKeys(path string) (made bool, err error) {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		_, err := ReadGossipKeys(path)
		return false, err
	}
	var key [32]byte
	rand.Read(key[:])
	return true, writeNew(path, []byte(base64.StdEncoding.EncodeToString(key[:])+"\n"))
}

// bothExist looks for two files.
func bothExist(a, b string) (hasA, hasB bool, err error) {
	for _, f := range []struct {
		path string
		has  *bool
	}{{a, &hasA}, {b, &hasB}} {
		_, err := os.Lstat(f.path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, false, fmt.Errorf("look for file: %w", err)
		}
		*f.has = err == nil
	}
	return hasA, hasB, nil
}

// writeNew writes a file that must not exist.
func writeNew(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("create file: %w", err)
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(fmt.Errorf("write file: %w", err), os.Remove(path))
	}
	return durable.SyncDir(filepath.Dir(path))
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func encodeKey(key crypto.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}
