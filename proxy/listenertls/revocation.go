package listenertls

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

// maxCRLBytes bounds a file with revocation lists: a million certificates take 35 MB.
const maxCRLBytes = 64 << 20

// revocations are the client certificates that the authorities of a listener have revoked (RFC 5280 §5). An authority
// names a certificate by its serial number. An authority without a list has revoked nothing.
type revocations struct {
	serials map[string]map[string]struct{} // by the name of the authority, DER, and the serial number, big-endian
	lists   []CRL
}

// CRL is one list of a file.
type CRL struct {
	File       string
	Issuer     string
	NextUpdate time.Time // when the authority publishes the next one at the latest; zero if it does not say
}

// RevokedError is why a handshake failed.
type RevokedError struct{ Certificate *x509.Certificate }

func (e *RevokedError) Error() string {
	return fmt.Sprintf("the certificate with the serial number %x was revoked", e.Certificate.SerialNumber)
}

// loadRevocations reads all lists. Each must be signed by one of the authorities. Errors name the file. A list that
// should have been replaced by now is taken: what it revokes stays revoked, and a gateway that did not start because of
// it would turn away all devices.
func loadRevocations(files []string, authorities []*x509.Certificate) (*revocations, error) {
	r := &revocations{serials: map[string]map[string]struct{}{}}
	for _, file := range files {
		if err := r.loadFile(file, authorities); err != nil {
			return nil, fmt.Errorf("load client_crl_files: %s: %w", file, err)
		}
	}
	return r, nil
}

func (r *revocations) loadFile(file string, authorities []*x509.Certificate) error {
	info, err := os.Stat(file)
	switch {
	case err != nil:
		return errors.Unwrap(err)
	case info.Size() > maxCRLBytes:
		return fmt.Errorf("has more than %d MiB", maxCRLBytes>>20)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return errors.Unwrap(err)
	}
	lists := [][]byte{text}
	if block, rest := pem.Decode(textfile.PEM(text)); block != nil {
		lists = nil
		for ; block != nil; block, rest = pem.Decode(rest) {
			if block.Type == "X509 CRL" {
				lists = append(lists, block.Bytes)
			}
		}
	}
	if len(lists) == 0 {
		return errors.New("holds no revocation list")
	}
	for _, der := range lists {
		list, err := x509.ParseRevocationList(der)
		if err != nil {
			return errors.New("is no revocation list in PEM or DER")
		}
		if err := r.addList(file, list, authorities); err != nil {
			return err
		}
	}
	return nil
}

// Extensions that change what a list says (RFC 5280 §5.2.4 and §5.3.3).
var (
	deltaList   = asn1.ObjectIdentifier{2, 5, 29, 27}
	otherIssuer = asn1.ObjectIdentifier{2, 5, 29, 29}
)

func (r *revocations) addList(file string, list *x509.RevocationList, authorities []*x509.Certificate) error {
	signed := slices.ContainsFunc(authorities, func(ca *x509.Certificate) bool {
		return bytes.Equal(ca.RawSubject, list.RawIssuer) && list.CheckSignatureFrom(ca) == nil
	})
	if !signed {
		return fmt.Errorf("no authority of client_ca_file signed the list of %q", list.Issuer)
	}
	for _, e := range list.Extensions {
		if e.Id.Equal(deltaList) {
			return errors.New("is a delta list, which is not supported; use the complete one")
		}
	}
	serials := r.serials[string(list.RawIssuer)]
	if serials == nil {
		serials = make(map[string]struct{}, len(list.RevokedCertificateEntries))
		r.serials[string(list.RawIssuer)] = serials
	}
	for _, entry := range list.RevokedCertificateEntries {
		for _, e := range entry.Extensions {
			if e.Id.Equal(otherIssuer) {
				return errors.New("is an indirect list, which is not supported")
			}
		}
		serials[string(entry.SerialNumber.Bytes())] = struct{}{}
	}
	r.lists = append(r.lists, CRL{File: file, Issuer: list.Issuer.String(), NextUpdate: list.NextUpdate})
	return nil
}

// verifyConnection is called for every handshake with a certificate that is valid otherwise. One chain without a
// revoked certificate is enough.
func (r *revocations) verifyConnection(state tls.ConnectionState) error {
	var revoked error
	for _, chain := range state.VerifiedChains {
		if revoked = r.checkChain(chain); revoked == nil {
			return nil
		}
	}
	return revoked
}

func (r *revocations) checkChain(chain []*x509.Certificate) error {
	for _, cert := range chain {
		if _, ok := r.serials[string(cert.RawIssuer)][string(cert.SerialNumber.Bytes())]; ok {
			return &RevokedError{cert}
		}
	}
	return nil
}
