package textfile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"unicode"
)

// PEM returns the text in the form in which encoding/pem finds all of its blocks. It mends what editors and copying add, and files that were joined
// without a line end between them.
func PEM(text []byte) []byte {
	text = bytes.ReplaceAll(Secret(text), mark, nil) // a joined file has marks in the middle
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("----------BEGIN "), []byte("-----\n-----BEGIN "))
	lines := bytes.Split(text, []byte("\n"))
	for i := range lines {
		lines[i] = bytes.TrimFunc(lines[i], unicode.IsSpace)
	}
	return bytes.Join(lines, []byte("\n"))
}

// Blocks returns the blocks of a PEM file, and none for a file in another form. Text between blocks is ignored. A
// damaged block is an error, whereas encoding/pem skips it. Errors never show the content of the file.
func Blocks(raw []byte) (blocks []*pem.Block, err error) {
	begin, end := []byte("-----BEGIN "), []byte("-----END ")
	text := bytes.TrimSuffix(PEM(raw), []byte{0}) // saved from a C string
	if !bytes.Contains(text, begin) {
		return nil, nil
	}
	damaged := func() error { return fmt.Errorf("is damaged or cut short at PEM block %d", len(blocks)+1) }
	var open []byte // the lines of the current block
	for line := range bytes.Lines(text) {
		switch {
		case bytes.HasPrefix(line, end):
			block, _ := pem.Decode(append(open, line...))
			if block == nil || bytes.Count(open, begin) != 1 {
				return nil, damaged()
			}
			blocks, open = append(blocks, block), nil
		case open != nil, bytes.HasPrefix(line, begin), bytes.HasPrefix(begin, line):
			open = append(open, line...)
		case bytes.ContainsAny(line, "\x00\x02"): // zeroed bytes, or an appended file in UTF-16 or DER
			return nil, damaged()
		}
	}
	isUTF16 := bytes.Contains(raw, []byte("-\x00B\x00E\x00G"))
	if open != nil || isUTF16 && bytes.Contains(raw, begin) { // decoding has garbled the blocks that are not UTF-16
		return nil, damaged()
	}
	return blocks, nil
}

// unsupported matches the errors of crypto/x509 about intact certificates that it does not support. They have no types.
var unsupported = regexp.MustCompile(`unsupported (elliptic curve|string type)|invalid (ECDSA parameters|PrintableString)|` +
	`negative serial|duplicate extension|incorrectly marked critical|missing NULL parameters`)

// Certificates returns the certificates of a PEM file in their order. A damaged one is an error. An unsupported one is
// left out, so that a bundle stays usable. Without any, the error says what the file is instead.
func Certificates(text []byte) (list []*x509.Certificate, err error) {
	blocks, err := Blocks(text)
	if err != nil {
		return nil, err
	}
	for i, block := range blocks {
		if block.Type != "CERTIFICATE" {
			continue
		}
		switch cert, err := x509.ParseCertificate(block.Bytes); {
		case err != nil && !unsupported.MatchString(err.Error()):
			return nil, fmt.Errorf("has a damaged certificate in PEM block %d", i+1)
		case err == nil && len(block.Headers) == 0:
			list = append(list, cert)
		}
	}
	if len(list) == 0 {
		return nil, errors.New("holds no certificate in PEM form" + otherForm(text))
	}
	return list, nil
}

// Pool makes authorities of certificates.
func Pool(list []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range list {
		pool.AddCert(cert)
	}
	return pool
}

// LoadKeyPair reads the PEM files of a certificate and its key.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return KeyPair(cert, key)
}

// KeyPair makes a pair of the PEM texts of a certificate and its key. The error says how to convert files in another form.
func KeyPair(cert, key []byte) (tls.Certificate, error) {
	pair, err := tls.X509KeyPair(PEM(cert), PEM(key))
	switch {
	case err == nil: // crypto/tls skips damaged blocks, and parses only the first certificate
		if _, err := Certificates(cert); err != nil {
			return tls.Certificate{}, fmt.Errorf("the certificate file %w", err)
		}
		if _, err := Blocks(key); err != nil {
			return tls.Certificate{}, fmt.Errorf("the key file %w", err)
		}
	case otherForm(cert) != "":
		return pair, errors.New("the certificate is not in PEM form" + otherForm(cert))
	case otherForm(key) != "":
		return pair, errors.New("the key is not in PEM form" + otherForm(key))
	case encrypted(PEM(key)):
		return pair, errors.New("the key has a passphrase, which a gateway cannot enter; write it without: openssl pkey -in KEY -out NEW")
	}
	return pair, err
}

// encrypted reports whether the first key of a PEM text has a passphrase, in the form of PKCS #8 or of RFC 1421.
func encrypted(text []byte) bool {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if bytes.HasSuffix([]byte(block.Type), []byte("PRIVATE KEY")) {
			return block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != ""
		}
	}
	return false
}

// otherForm says how to make PEM of a file that has the same in binary, "" if it is none.
func otherForm(text []byte) string {
	var outer asn1.RawValue
	if _, err := asn1.Unmarshal(text, &outer); err != nil || outer.Tag != asn1.TagSequence || !outer.IsCompound {
		return ""
	}
	const convert = "; convert it: openssl %s -in FILE -out NEW"
	if _, err := x509.ParseCertificates(text); err == nil {
		return fmt.Sprintf(convert, "x509 -inform der")
	}
	var version int
	if _, err := asn1.Unmarshal(outer.Bytes, &version); err == nil && version == 3 { // RFC 7292 section 4
		return fmt.Sprintf(convert, "pkcs12 -nodes")
	}
	return fmt.Sprintf(convert, "pkey -inform der")
}
