package credentials

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Files names the files for the peer port: all three or none. The certificate must carry the DNS names [RoleName] and <name>.[RoleName], with the name
// of the gateway in lower case, and be good for client and server authentication.
type Files struct {
	// The certificate and its chain, in PEM.
	CertFile string `yaml:"cert_file"`
	// The private key in PEM, without a passphrase.
	KeyFile string `yaml:"key_file"`
	// The CAs of the other gateways' certificates, in PEM.
	CAFile string `yaml:"ca_file"`
	// Accept certificates that contain only `peer.turnout`. Anybody who has such a certificate can pose as any gateway.
	SharedCertificate bool `yaml:"shared_certificate"`
}

// Enabled reports whether TLS is configured.
func (f Files) Enabled() bool { return f != Files{} }

// RoleName is the DNS name that a certificate must carry to speak on the peer port. It names a role, not a host. The gateway's own name is a second
// DNS name below it, "<name>.peer.turnout", in lower case.
const RoleName = "peer.turnout"

// maxLabel is the length of a DNS label (RFC 1035 section 2.3.4).
const maxLabel = 63

// Label returns the DNS label that stands for a gateway's name in its certificate. ok is false if the name has none: in lower case it must be letters,
// digits and hyphens, with no hyphen at either end (RFC 1123 section 2.1).
func Label(name string) (label string, ok bool) {
	label = strings.ToLower(name)
	invalid := func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' }
	ok = label != "" && len(label) <= maxLabel && !strings.ContainsFunc(label, invalid) && label[0] != '-' && label[len(label)-1] != '-'
	return label, ok
}

// suggestLabel returns a label similar to a name that has none.
func suggestLabel(name string) string {
	name, _, _ = strings.Cut(strings.ToLower(name), ".")
	name = strings.Map(func(r rune) rune {
		if _, ok := Label(string(r)); !ok {
			return '-'
		}
		return r
	}, name)
	name = strings.Trim(name[:min(len(name), maxLabel)], "-")
	if name == "" {
		return "gw-1"
	}
	return name
}

// CheckName reports whether a certificate can name a gateway of that name. The error says what to write in the configuration.
func (f Files) CheckName(name string) error {
	if _, ok := Label(name); ok || !f.Enabled() || f.SharedCertificate {
		return nil
	}
	return fmt.Errorf("name: with peer.tls it is part of the gateway's certificate and must be a DNS label (letters, digits and hyphens, at most %d): write name: %s, "+
		"or peer.tls.shared_certificate: true to let every certificate pose as any gateway", maxLabel, suggestLabel(name))
}

// GatewaysOf returns the labels of the gateways that a certificate names: the part before ".peer.turnout" of its DNS names.
func GatewaysOf(c *x509.Certificate) []string {
	var out []string
	for _, name := range c.DNSNames {
		before, ok := strings.CutSuffix(strings.ToLower(name), "."+RoleName)
		if label, valid := Label(before); ok && valid {
			out = append(out, label)
		}
	}
	return out
}

// CheckPeer reports whether the holder of a certificate may be a gateway. claimed is the label that it calls itself by, empty if it does not say.
// registered is the name in the roster, empty if the roster does not know the gateway. A registered name without a label binds nobody: it is from
// before there was TLS.
func (f Files) CheckPeer(c *x509.Certificate, claimed, registered string) error {
	labels := GatewaysOf(c)
	if len(labels) == 0 {
		if f.SharedCertificate {
			return nil
		}
		return errors.New("its certificate names no gateway")
	}
	if claimed != "" && !slices.Contains(labels, claimed) {
		return errors.New("its certificate belongs to another gateway")
	}
	if label, ok := Label(registered); ok && !slices.Contains(labels, label) {
		return fmt.Errorf("its certificate does not name %s, the registered name of this gateway id", label)
	}
	return nil
}

// checkOwn reports what other gateways would refuse about the names in this gateway's certificate.
func (f Files) checkOwn(leaf *x509.Certificate, name string) error {
	if !slices.Contains(leaf.DNSNames, RoleName) {
		return fmt.Errorf("load certificate: %s does not have the DNS name %s", f.CertFile, RoleName)
	}
	labels := GatewaysOf(leaf)
	if len(labels) == 0 && f.SharedCertificate {
		return nil
	}
	if label, _ := Label(name); !slices.Contains(labels, label) {
		return fmt.Errorf("load certificate: %s does not have the DNS name %s.%s of this gateway (turnout gateway init-tls creates one that does). "+
			"Without it, write peer.tls.shared_certificate: true", f.CertFile, label, RoleName)
	}
	return nil
}
