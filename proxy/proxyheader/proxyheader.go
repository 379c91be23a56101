// Package proxyheader reads the PROXY protocol headers of load balancers and writes those for brokers. It works on
// bytes; the caller owns the connection and decides who may send a header.
package proxyheader

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"
)

// Modes of a listener.
const (
	Off     = "off"     // a PROXY header is not MQTT
	Accept  = "accept"  // trusted sources may send a header
	Require = "require" // only trusted sources, and each must send a header
)

const (
	// maxProxyV1 is the longest line of version 1, CRLF included (PROXY protocol §2.1).
	maxProxyV1 = 107
	// maxProxyV2 is the largest length that version 2 may announce for what follows its first 16 bytes: addresses, and room for a client certificate,
	// which some load balancers send.
	maxProxyV2    = 4 << 10
	fixedProxyV2  = 16 // signature, version and command, family, length (§2.2)
	maxAuthority  = 255
	maxTLSVersion = 16
	// maxCommonName keeps the header for a broker below 500 bytes, the limit of Mosquitto.
	maxCommonName = 128
)

// Errors of Parse.
var (
	ErrIncomplete = errors.New("PROXY header is not complete")
	ErrAbsent     = errors.New("no PROXY header")
	ErrMalformed  = errors.New("malformed PROXY header")
)

var (
	proxyPrefixV1 = []byte("PROXY ")
	proxyPrefixV2 = proxyproto.SIGV2
)

// Header is what a load balancer says about a connection.
type Header struct {
	// Source is the device's address. It is not valid when the load balancer opened the connection for itself (LOCAL), does not know it
	// (UNKNOWN, AF_UNSPEC), or got the connection over a Unix socket. Then the address of the socket counts.
	Source netip.AddrPort
	// The TLS that ends at the load balancer.
	TLSInfo
}

// TLSInfo describes the TLS connection of a client. The zero value stands for a client without TLS.
type TLSInfo struct {
	Version      string // as PROXY headers have it: "TLSv1.3"
	ServerName   string // that the client asked for (SNI); "" if none
	CommonName   string // of its verified certificate; "" if there is none or it is unusable
	UnusableName bool   // the common name is too long or not text
}

// SetCommonName sets the name of a verified certificate. It never shortens one: the result could be another device's.
func (f *TLSInfo) SetCommonName(name string) {
	if f.UnusableName = !isPrintable(name, maxCommonName); f.UnusableName {
		name = ""
	}
	f.CommonName = name
}

// TLSInfoOf describes a completed handshake.
func TLSInfoOf(cs *tls.ConnectionState) TLSInfo {
	f := TLSInfo{Version: strings.Replace(tls.VersionName(cs.Version), "TLS ", "TLSv", 1), ServerName: cs.ServerName}
	if len(cs.VerifiedChains) > 0 {
		f.SetCommonName(cs.VerifiedChains[0][0].Subject.CommonName)
	}
	return f
}

// Parse parses a header of the PROXY protocol, version 1 or 2. buf is everything that has come so far, consumed the
// length of the header. The mode is Accept or Require. The caller has checked that the source may send a header.
// Errors:
//
//   - ErrIncomplete: the header is not complete; call again with more
//   - ErrAbsent: there is no header, and the mode is Accept: all of buf comes from the device
//   - ErrMalformed: the header is malformed, or missing although the mode is Require
//
// It never needs more than 4 112 bytes.
func Parse(buf []byte, mode string) (h Header, consumed int, err error) {
	switch {
	case startsLike(buf, proxyPrefixV1):
		consumed, err = lengthV1(buf)
	case startsLike(buf, proxyPrefixV2):
		consumed, err = lengthV2(buf)
	case mode == Accept:
		err = ErrAbsent
	default:
		err = fmt.Errorf("%w: no signature", ErrMalformed)
	}
	if err != nil {
		return Header{}, 0, err
	}
	// The library reads from a stream. The buffer has exactly the header, so it neither waits nor reads too far.
	header, unknown := normalizeHeader(buf[:consumed])
	parsed, err := proxyproto.Read(bufio.NewReaderSize(bytes.NewReader(header), len(header)))
	if err != nil {
		return Header{}, 0, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if parsed.Command.IsLocal() && !unknown {
		return Header{}, consumed, nil // the rest of the header has no meaning (§2.2)
	}
	switch a := parsed.SourceAddr.(type) {
	case *net.TCPAddr:
		h.Source = a.AddrPort()
	case *net.UDPAddr: // MQTT over QUIC, in front of the load balancer
		h.Source = a.AddrPort()
	}
	if h.Source.IsValid() {
		h.Source = netip.AddrPortFrom(h.Source.Addr().Unmap(), h.Source.Port())
	}
	if parsed.Version == 2 {
		if h.TLSInfo, err = parseTLVs(parsed); err != nil {
			return Header{}, 0, err
		}
	}
	return h, consumed, nil
}

// normalizeHeader returns a header in a form that the library takes. It refuses two that load balancers send:
//
//   - A line of version 1 whose addresses are of two families. nginx writes it when it stands behind another load balancer: the source comes from that
//     one's header, the destination is its own address. Both are then written as IPv6.
//   - A connection without an address family (AF_UNSPEC) that is not the load balancer's own. The receiver may serve it (§2.2). unknown is true: the
//     source is not known, but the TLVs count.
func normalizeHeader(header []byte) (_ []byte, unknown bool) {
	if header[0] == proxyPrefixV2[0] {
		const proxied, unspecified = byte(proxyproto.PROXY), byte(proxyproto.UNSPEC)
		if header[12] == proxied && header[13] == unspecified {
			header = bytes.Clone(header)
			header[12] = byte(proxyproto.LOCAL)
			return header, true
		}
		return header, false
	}
	parts := strings.Split(string(header), " ")
	if len(parts) != 6 || parts[1] != "TCP4" && parts[1] != "TCP6" {
		return header, false
	}
	source, err := netip.ParseAddr(parts[2])
	destination, err2 := netip.ParseAddr(parts[3])
	if err != nil || err2 != nil || source.Is4() == destination.Is4() {
		return header, false
	}
	mapped := func(a netip.Addr) string { return netip.AddrFrom16(a.As16()).WithZone(a.Zone()).String() }
	parts[1], parts[2], parts[3] = "TCP6", mapped(source), mapped(destination)
	return []byte(strings.Join(parts, " ")), false
}

// startsLike reports whether buf and prefix agree as far as both go.
func startsLike(buf, prefix []byte) bool {
	k := min(len(buf), len(prefix))
	return bytes.Equal(buf[:k], prefix[:k])
}

// lengthV1 returns the length of the line.
func lengthV1(buf []byte) (int, error) {
	line := buf[:min(len(buf), maxProxyV1)]
	end := bytes.IndexByte(line, '\n')
	switch {
	case end > 0 && line[end-1] == '\r':
		return end + 1, nil
	case end >= 0, len(line) == maxProxyV1:
		return 0, fmt.Errorf("%w: line does not end", ErrMalformed)
	}
	return 0, ErrIncomplete
}

// lengthV2 returns the announced length. It checks the bound before it waits for that many bytes.
func lengthV2(buf []byte) (int, error) {
	if len(buf) < fixedProxyV2 {
		return 0, ErrIncomplete
	}
	announced := int(binary.BigEndian.Uint16(buf[fixedProxyV2-2:]))
	switch n := fixedProxyV2 + announced; {
	case announced > maxProxyV2:
		return 0, fmt.Errorf("%w: announces %d bytes", ErrMalformed, announced)
	case len(buf) < n:
		return 0, ErrIncomplete
	default:
		return n, nil
	}
}

// parseTLVs reads the TLVs (§2.2.1 to 2.2.8). A duplicate of a TLV that the gateway reads is an error, because the two
// could differ. A common name only counts when the load balancer has verified the certificate.
func parseTLVs(parsed *proxyproto.Header) (f TLSInfo, err error) {
	list, err := parsed.TLVs()
	if err != nil {
		return TLSInfo{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	seen := map[proxyproto.PP2Type]bool{}
	for _, v := range list {
		if v.Type != proxyproto.PP2_TYPE_AUTHORITY && v.Type != proxyproto.PP2_TYPE_SSL {
			continue
		}
		if seen[v.Type] {
			return TLSInfo{}, fmt.Errorf("%w: TLV %#x twice", ErrMalformed, byte(v.Type))
		}
		seen[v.Type] = true
		if v.Type == proxyproto.PP2_TYPE_AUTHORITY {
			if !isPrintable(string(v.Value), maxAuthority) {
				return TLSInfo{}, fmt.Errorf("%w: authority", ErrMalformed)
			}
			f.ServerName = string(v.Value)
			continue
		}
		ssl, err := tlvparse.SSL(v)
		if err != nil {
			return TLSInfo{}, fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		if !ssl.ClientSSL() {
			continue
		}
		if f.Version, _ = ssl.SSLVersion(); !isPrintable(f.Version, maxTLSVersion) {
			return TLSInfo{}, fmt.Errorf("%w: TLS version", ErrMalformed)
		}
		if ssl.Verified() && (ssl.ClientCertConn() || ssl.ClientCertSess()) {
			name, _ := ssl.ClientCN()
			f.SetCommonName(name)
		}
	}
	return f, nil
}

// isPrintable reports whether s is UTF-8 of at most n bytes without control characters.
func isPrintable(s string, n int) bool {
	return len(s) <= n && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// Append adds a header of version 2 for a broker to dst: the device's address, the SNI it asked for as AUTHORITY, and
// for each device with TLS an SSL TLV with the TLS version. Only for a verified certificate, that also has the common
// name and the bits that say so (verify 0, certificate on this connection and in this session). EMQX reads the common
// name with peer_cert_as_username = cn, Mosquitto with use_identity_as_username, VerneMQ by default.
//
// Addresses of two families are both written as IPv6, the IPv4 one mapped (::ffff:a.b.c.d). A destination that is not
// known, or is a wildcard, is the wildcard of the source's family, with its port. Without a source the header is a
// LOCAL one, which says nothing: better than an address that is not the device's. The header has at most 500 bytes and
// is to be sent in one write in front of everything else.
func Append(dst []byte, source, destination netip.AddrPort, f TLSInfo) []byte {
	var list []proxyproto.TLV
	if f.ServerName != "" && isPrintable(f.ServerName, maxAuthority) {
		list = append(list, proxyproto.TLV{Type: proxyproto.PP2_TYPE_AUTHORITY, Value: []byte(f.ServerName)})
	}
	if f.Version != "" && isPrintable(f.Version, maxTLSVersion) {
		ssl := tlvparse.PP2SSL{
			Client: tlvparse.PP2_BITFIELD_CLIENT_SSL,
			Verify: 1, // no verified certificate
			TLV:    []proxyproto.TLV{{Type: proxyproto.PP2_SUBTYPE_SSL_VERSION, Value: []byte(f.Version)}},
		}
		if name := f.CommonName; name != "" && isPrintable(name, maxCommonName) {
			ssl.Client |= tlvparse.PP2_BITFIELD_CLIENT_CERT_CONN | tlvparse.PP2_BITFIELD_CLIENT_CERT_SESS
			ssl.Verify = 0
			ssl.TLV = append(ssl.TLV, proxyproto.TLV{Type: proxyproto.PP2_SUBTYPE_SSL_CN, Value: []byte(name)})
		}
		if v, err := ssl.Marshal(); err == nil { // the errors are of lengths, which are bounded above
			list = append(list, v)
		}
	}
	header := &proxyproto.Header{Version: 2, Command: proxyproto.LOCAL, TransportProtocol: proxyproto.UNSPEC}
	if source.IsValid() {
		header = proxyproto.HeaderProxyFromAddrs(2, tcpAddr(source), tcpAddr(destinationOrWildcard(destination, source)))
		_ = header.SetTLVs(list)
	}
	b, err := header.Format()
	if err != nil { // of addresses without a family, which are not valid
		return dst
	}
	return append(dst, b...)
}

// destinationOrWildcard returns destination, or the wildcard of the source's family if it is not known.
func destinationOrWildcard(destination, source netip.AddrPort) netip.AddrPort {
	if destination.IsValid() && !destination.Addr().IsUnspecified() {
		return destination
	}
	wildcard := netip.IPv4Unspecified()
	if source.Addr().Unmap().Is6() {
		wildcard = netip.IPv6Unspecified()
	}
	return netip.AddrPortFrom(wildcard, destination.Port())
}

// tcpAddr converts an address for the library. It drops the zone, which means nothing on another host.
func tcpAddr(a netip.AddrPort) *net.TCPAddr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port()))
}
