package textfile

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
)

// makePair returns a certificate of this name and its key, in PEM.
func makePair(t *testing.T, name string) (cert, key []byte) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})
}

func replace(old, new string) func([]byte) []byte {
	return func(b []byte) []byte { return bytes.ReplaceAll(b, []byte(old), []byte(new)) }
}

func utf16(text []byte) []byte {
	out, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(text)
	return out
}

// savedAs are ways in which editors, shells and copying write the same text.
var savedAs = map[string]func([]byte) []byte{
	"as it is":            func(b []byte) []byte { return b },
	"byte order mark":     func(b []byte) []byte { return append([]byte("\ufeff"), b...) },
	"UTF-16":              utf16,
	"Windows":             replace("\n", "\r\n"),
	"old Mac":             replace("\n", "\r"),
	"indented":            func(b []byte) []byte { return append([]byte("  "), replace("\n", "\n  ")(b)...) },
	"non-breaking spaces": replace("\n", "\u00a0\n"),
	"text in front":       func(b []byte) []byte { return append([]byte("Bag Attributes\n    friendlyName: Gerät\n"), b...) },
	"no last line end":    bytes.TrimSpace,
}

// No certificate is left out, however the files were saved before they were joined.
func TestCertificatesOfJoinedFiles(t *testing.T) {
	first, key := makePair(t, "first")
	second, _ := makePair(t, "second")
	for name, save := range savedAs {
		if _, err := KeyPair(save(first), save(key)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		texts := map[string][]byte{"joined first": save(append(bytes.Clone(first), second...))}
		if name != "UTF-16" && name != "old Mac" {
			texts["saved first"] = append(save(first), save(second)...)
		}
		for order, text := range texts {
			list, err := Certificates(text)
			if err != nil || len(list) != 2 || list[0].Subject.CommonName != "first" || list[1].Subject.CommonName != "second" {
				t.Errorf("%s, %s: %d certificates, %v", name, order, len(list), err)
			}
		}
	}
}

func TestOtherFormsAreNamed(t *testing.T) {
	cert, key := makePair(t, "one")
	binary := func(text []byte) []byte {
		block, _ := pem.Decode(text)
		return block.Bytes
	}
	locked := pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("anything")})
	older := pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-128-CBC,00"}, Bytes: []byte("anything")})
	for want, pair := range map[string][2][]byte{
		"the certificate is not in PEM form; convert it: openssl x509 -inform der":         {binary(cert), key},
		"the key is not in PEM form; convert it: openssl pkey -inform der":                 {cert, binary(key)},
		"the certificate is not in PEM form; convert it: openssl pkcs12":                   {{0x30, 3, 2, 1, 3}, key},
		"the key has a passphrase, which a gateway cannot enter; write it without: openss": {cert, locked},
		"the key has a passphrase, which":                                                  {cert, replace("\n", "\r\n")(older)},
		"switched":                                                                         {key, cert},
	} {
		if _, err := KeyPair(pair[0], pair[1]); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, have %v", want, err)
		}
	}
	if _, err := Certificates(binary(cert)); err == nil || !strings.Contains(err.Error(), "openssl x509 -inform der") {
		t.Error(err)
	}
}

func TestSecretAsSaved(t *testing.T) {
	for _, name := range []string{"as it is", "byte order mark", "UTF-16"} {
		if got := Secret(savedAs[name]([]byte("key:geheim ü"))); string(got) != "key:geheim ü" {
			t.Errorf("%s: %q", name, got)
		}
	}
	for _, random := range []string{"a\x00\x80b", "\xff\xfe\x00\xd8\x01\x00", "\ufeff\x80abc"} {
		if got := Secret([]byte(random)); string(got) != random {
			t.Errorf("random bytes %q became %q", random, got)
		}
	}
}

func TestDamagedBlocksAreErrors(t *testing.T) {
	first, key := makePair(t, "first")
	second, _ := makePair(t, "second")
	lines := bytes.SplitAfter(second, []byte("\n"))
	damaged := [][]byte{replace("MI", "M!")(second), second[1:], utf16(second), make([]byte, len(second))}
	for i := range len(lines) - 1 {
		damaged = append(damaged, bytes.Join(slices.Concat(lines[:i], lines[i+1:]), nil))
	}
	for n := 1; n < len(second)-1; n++ {
		damaged = append(damaged, second[:n])
	}
	for _, block := range damaged {
		if _, err := Certificates(slices.Concat(first, block)); err == nil {
			t.Errorf("authorities may end with %q", block)
		}
		if _, err := KeyPair(slices.Concat(first, block), key); err == nil {
			t.Errorf("a chain may end with %q", block)
		}
		if _, err := Certificates(slices.Concat(block, first)); err == nil && string(block) != "-----" {
			t.Errorf("authorities may begin with %q", block)
		}
	}
	if _, err := KeyPair(first, slices.Concat(key, key[:60])); err == nil {
		t.Error("a key file may have a damaged block")
	}
}

func TestSoundBundlesAreRead(t *testing.T) {
	cert, key := makePair(t, "first")
	block, _ := pem.Decode(cert)
	block.Bytes = replace("\x2a\x86\x48\xce\x3d\x03\x01\x07", "\x2a\x86\x48\xce\x3d\x03\x01\x01")(block.Bytes)
	for name, rest := range map[string][]byte{
		"a key": key, "a curve that Go lacks": pem.EncodeToMemory(block), "the end of a C string": {0},
		"comments": []byte("-----\nold CA\n---\n"), "commented out": append([]byte("#"), replace("\n", "\n#")(cert)...),
	} {
		if list, err := Certificates(slices.Concat(cert, rest)); err != nil || len(list) != 1 {
			t.Errorf("%s: %d certificates, %v", name, len(list), err)
		}
	}
}
