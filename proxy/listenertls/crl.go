package listenertls

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

// maxCRLBytes bounds a file with revocation lists: a million certificates take 35 MB.
const maxCRLBytes = 64 << 20

// Extensions that change what a list says (RFC 5280 §5.2.4 and §5.3.3).
var (
	deltaList   = asn1.ObjectIdentifier{2, 5, 29, 27}
	otherIssuer = asn1.ObjectIdentifier{2, 5, 29, 29}
)

var (
	errNoCRL        = errors.New("holds no revocation list")
	errMalformedCRL = errors.New("is no revocation list in PEM or DER")
)

// CRL is a verified certificate revocation list (RFC 5280 §5).
type CRL struct {
	File       string
	Issuer     string
	NextUpdate time.Time // when the next list is due; zero if this one does not say

	signer  *x509.Certificate
	serials map[string]bool // hexadecimal, with their sign
}

// readCRLs returns all lists of a file, PEM or DER. Each must be signed by one of the authorities.
func readCRLs(file string, authorities []*x509.Certificate) ([]CRL, error) {
	if info, err := os.Stat(file); err == nil && info.Size() > maxCRLBytes {
		return nil, fmt.Errorf("has more than %d MiB", maxCRLBytes>>20)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	encoded, err := splitCRLs(text)
	if err != nil {
		return nil, err
	}
	lists := make([]CRL, len(encoded))
	for i, der := range encoded {
		if lists[i], err = verifyCRL(der, authorities); err != nil {
			return nil, err
		}
		lists[i].File = file
	}
	return lists, nil
}

// splitCRLs returns the DER of each list in a file.
func splitCRLs(text []byte) (lists [][]byte, err error) {
	blocks, err := textfile.Blocks(text)
	if err != nil {
		return nil, err
	}
	for _, block := range blocks {
		if block.Type == "X509 CRL" {
			lists = append(lists, block.Bytes)
		}
	}
	for more := len(blocks) == 0; more; more = len(bytes.TrimSpace(text)) > 0 { // DER files can be joined too
		var list asn1.RawValue
		if text, err = asn1.Unmarshal(text, &list); err != nil {
			return nil, errMalformedCRL
		}
		lists = append(lists, list.FullBytes)
	}
	if len(lists) == 0 {
		return nil, errNoCRL
	}
	return lists, nil
}

func verifyCRL(der []byte, authorities []*x509.Certificate) (CRL, error) {
	list, err := parseCRL(der)
	if err != nil {
		return CRL{}, errMalformedCRL
	}
	signer := slices.IndexFunc(authorities, func(ca *x509.Certificate) bool {
		return bytes.Equal(ca.RawSubject, list.RawIssuer) && list.CheckSignatureFrom(ca) == nil
	})
	if signer < 0 {
		return CRL{}, fmt.Errorf("no authority of client_ca_file signed the list of %q", list.Issuer)
	}
	for _, e := range list.Extensions {
		if e.Id.Equal(deltaList) {
			return CRL{}, errors.New("is a delta list, which is not supported; use the complete one")
		}
	}
	serials := make(map[string]bool, len(list.RevokedCertificateEntries))
	for _, entry := range list.RevokedCertificateEntries {
		for _, e := range entry.Extensions {
			if e.Id.Equal(otherIssuer) {
				return CRL{}, errors.New("is an indirect list, which is not supported")
			}
		}
		serials[entry.SerialNumber.Text(16)] = true
	}
	return CRL{Issuer: list.Issuer.String(), NextUpdate: list.NextUpdate, signer: authorities[signer], serials: serials}, nil
}

// parseCRL parses a list of version 1 or 2. crypto/x509 requires the version field, which version 1 lacks. So it gets
// a copy with that field, while the signature still covers the original bytes.
func parseCRL(der []byte) (*x509.RevocationList, error) {
	var outer struct{ Signed, Algorithm, Signature asn1.RawValue }
	rest, err := asn1.Unmarshal(der, &outer)
	if err != nil || len(rest) > 0 {
		return nil, errMalformedCRL
	}
	signed := outer.Signed.FullBytes
	if version2 := []byte{asn1.TagInteger, 1, 1}; !bytes.HasPrefix(outer.Signed.Bytes, version2) {
		fields := bytes.TrimPrefix(outer.Signed.Bytes, []byte{asn1.TagInteger, 1, 0}) // version 1, spelled out
		outer.Signed.FullBytes, outer.Signed.Bytes = nil, slices.Concat(version2, fields)
		if der, err = asn1.Marshal(outer); err != nil {
			return nil, err
		}
	}
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return nil, err
	}
	list.RawTBSRevocationList = signed
	return list, nil
}
