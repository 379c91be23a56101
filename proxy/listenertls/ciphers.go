package listenertls

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// opensslName turns the name that Go and RFC 5246 use into that of OpenSSL: TLS_RSA_WITH_AES_128_CBC_SHA is AES128-SHA
// there.
var opensslName = strings.NewReplacer("TLS_RSA_WITH_", "", "TLS_", "", "_WITH_", "-", "AES_", "AES", "3DES_EDE_CBC", "DES-CBC3", "_CBC", "",
	"CHACHA20_POLY1305_SHA256", "CHACHA20-POLY1305", "_", "-")

// parseCipherSuites returns the ids of cipher suites of TLS 1.2. A name may be that of Go or that of OpenSSL. Without
// names the result is nil, which stands for the library's choice.
func parseCipherSuites(names []string) ([]uint16, error) {
	var ids []uint16
	for _, name := range names {
		id, err := parseCipherSuite(strings.ToUpper(name))
		if err != nil {
			return nil, fmt.Errorf("%q %w", name, err)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func parseCipherSuite(name string) (uint16, error) {
	var known []string
	for _, s := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		switch openssl := opensslName.Replace(s.Name); {
		case !slices.Contains(s.SupportedVersions, tls.VersionTLS12):
			if name == s.Name {
				return 0, errors.New("belongs to TLS 1.3, whose cipher suites are always on; name only those of TLS 1.2")
			}
		case strings.Contains(s.Name, "RC4"): // forbidden by RFC 7465
		case name == s.Name, name == openssl:
			return s.ID, nil
		default:
			known = append(known, openssl)
		}
	}
	return 0, fmt.Errorf("is unknown or not supported; choose from %s", strings.Join(known, ", "))
}
