package listenertls

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// RevokedError is why a handshake failed. The certificate is that of the client or of an authority above it.
type RevokedError struct{ Certificate *x509.Certificate }

func (e *RevokedError) Error() string {
	return fmt.Sprintf("the certificate with the serial number %x was revoked", e.Certificate.SerialNumber)
}

// revocations are the certificates that the authorities of a listener have revoked. An authority without a list has
// revoked nothing.
type revocations struct {
	lists    []CRL
	byIssuer map[string][]CRL // by the DER of the issuer's name
	// issuers links the certificates of client_ca_file, by their DER. crypto/x509 ends a chain at any of them, so the
	// authorities further up are missing from it.
	issuers map[string][]*x509.Certificate
}

// loadRevocations reads all lists. Errors name the file. An overdue list is used: its certificates stay revoked, and a
// gateway that did not start because of it would turn away all devices.
func loadRevocations(cfg Config, authorities []*x509.Certificate) (*revocations, error) {
	r := &revocations{byIssuer: map[string][]CRL{}, issuers: map[string][]*x509.Certificate{}}
	if len(cfg.ClientCRLFiles) == 0 {
		return r, nil
	}
	for _, file := range cfg.ClientCRLFiles {
		lists, err := readCRLs(file, authorities)
		if err != nil {
			return nil, fmt.Errorf("load client_crl_files: %s: %w", file, err)
		}
		r.lists = append(r.lists, lists...)
	}
	if !slices.Contains(cfg.ClientCRLFiles, cfg.ClientCAFile) { // OpenSSL also uses lists among the authorities
		lists, err := readCRLs(cfg.ClientCAFile, authorities)
		if err != nil && !errors.Is(err, errNoCRL) {
			return nil, fmt.Errorf("load client_ca_file %s: %w", cfg.ClientCAFile, err)
		}
		r.lists = append(r.lists, lists...)
	}
	for _, list := range r.lists {
		name := string(list.signer.RawSubject)
		r.byIssuer[name] = append(r.byIssuer[name], list)
	}
	for _, ca := range authorities {
		r.issuers[string(ca.Raw)] = findIssuers(ca, authorities)
	}
	return r, nil
}

// findIssuers returns the authorities that signed cert; for a root that is the root alone. If no signature can be
// verified, the name decides, so that an obsolete algorithm does not hide a revocation.
func findIssuers(cert *x509.Certificate, authorities []*x509.Certificate) []*x509.Certificate {
	var named, signers []*x509.Certificate
	for _, ca := range authorities {
		if bytes.Equal(ca.RawSubject, cert.RawIssuer) {
			named = append(named, ca)
			if isSignedBy(cert, ca) {
				signers = append(signers, ca)
			}
		}
	}
	switch {
	case slices.Contains(signers, cert):
		return []*x509.Certificate{cert}
	case len(signers) == 0:
		return named
	}
	return signers
}

func isSignedBy(cert, ca *x509.Certificate) bool {
	return ca.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil
}

// checkNoneMissing fails if an authority that is still trusted had revoked certificates and has no list any more. A
// file that was cut between two lists shows no other damage.
func (r *revocations) checkNoneMissing(before []CRL, authorities []*x509.Certificate) error {
	for _, old := range before {
		name := old.signer.RawSubject
		trusted := slices.ContainsFunc(authorities, func(ca *x509.Certificate) bool { return bytes.Equal(ca.RawSubject, name) })
		if trusted && len(old.serials) > 0 && len(r.byIssuer[string(name)]) == 0 {
			return fmt.Errorf("load client_crl_files: %s: the list of %q is gone; to revoke nothing, install an empty list",
				old.File, old.Issuer)
		}
	}
	return nil
}

// verifyConnection runs in every handshake whose certificate is otherwise valid. Like OpenSSL it prefers the trusted
// copy of an authority to the client's, so only the shortest chains count. One of them without a revocation is enough.
func (r *revocations) verifyConnection(state tls.ConnectionState) (revoked error) {
	chains := state.VerifiedChains
	if len(r.lists) == 0 || len(chains) == 0 {
		return nil
	}
	shortest := len(slices.MinFunc(chains, func(a, b []*x509.Certificate) int { return len(a) - len(b) }))
	for _, chain := range chains {
		if len(chain) > shortest {
			continue
		}
		revoked = r.checkChain(chain)
		if top := chain[shortest-1]; len(r.issuers[string(top.Raw)]) == 0 { // only the client can show what is above
			for _, longer := range chains {
				if longer[shortest-1].Equal(top) {
					revoked = cmp.Or(revoked, r.checkChain(longer))
				}
			}
		}
		if revoked == nil {
			return nil
		}
	}
	return revoked
}

// checkChain checks a chain and its continuations through client_ca_file. If an authority has several certificates,
// one that is current and not revoked is enough.
func (r *revocations) checkChain(chain []*x509.Certificate) (revoked error) {
	if i := slices.IndexFunc(chain, r.isRevoked); i >= 0 {
		return &RevokedError{chain[i]}
	}
	now := time.Now()
	for _, issuer := range r.issuers[string(chain[len(chain)-1].Raw)] {
		if slices.ContainsFunc(chain, issuer.Equal) {
			continue
		}
		if err := r.checkChain(append(slices.Clip(chain), issuer)); err != nil {
			revoked = err
		} else if now.After(issuer.NotBefore) && now.Before(issuer.NotAfter) {
			return nil
		}
	}
	return revoked
}

// isRevoked looks for cert on the lists of its issuer. Authorities can share a name: the lists of the key that signed
// cert count, and all lists of that name if this key has none.
func (r *revocations) isRevoked(cert *x509.Certificate) bool {
	lists, serial := r.byIssuer[string(cert.RawIssuer)], cert.SerialNumber.Text(16)
	hasSerial := func(l CRL) bool { return l.serials[serial] }
	if !slices.ContainsFunc(lists, hasSerial) {
		return false
	}
	own := slices.DeleteFunc(slices.Clone(lists), func(l CRL) bool { return !isSignedBy(cert, l.signer) })
	return len(own) == 0 || slices.ContainsFunc(own, hasSerial)
}

// isListed reports whether any list with the issuer's name has the serial number. isRevoked is more exact.
func (r *revocations) isListed(id certificateID) bool {
	return slices.ContainsFunc(r.byIssuer[id.issuer], func(l CRL) bool { return l.serials[id.serial] })
}
