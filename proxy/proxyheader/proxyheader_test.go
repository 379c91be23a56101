package proxyheader

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"
)

// annotated writes bytes given in hexadecimal; what follows a ';' on a line is a remark.
func annotated(t testing.TB, text string) []byte {
	t.Helper()
	var digits strings.Builder
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, ";")
		digits.WriteString(strings.Join(strings.Fields(line), ""))
	}
	b, err := hex.DecodeString(digits.String())
	if err != nil {
		t.Fatal(err)
	}
	return b
}

const (
	signatureV2 = "0d0a0d0a000d0a515549540a "
	tcp4V2      = signatureV2 + "21 11 " // PROXY, TCP over IPv4
	addressesV2 = "c0000209 c0000201 9c40 075b "
)

// proxyVectors are whole headers; with an error, what is refused at the latest when the last byte is there.
var proxyVectors = []struct {
	name   string
	in     string // text, or hexadecimal with a leading '#'
	source string // "": the socket's address
	facts  TLSInfo
	err    error
}{
	{"v1, IPv4", "PROXY TCP4 192.0.2.9 192.0.2.1 40000 1883\r\n", "192.0.2.9:40000", TLSInfo{}, nil},
	{"v1, IPv6", "PROXY TCP6 2001:db8::9 2001:db8::1 40000 1883\r\n", "[2001:db8::9]:40000", TLSInfo{}, nil},
	{"v1, mapped", "PROXY TCP6 ::ffff:192.0.2.9 ::ffff:192.0.2.1 1 2\r\n", "192.0.2.9:1", TLSInfo{}, nil},
	{"v1, unknown", "PROXY UNKNOWN\r\n", "", TLSInfo{}, nil},
	{"v1, unknown, as long as can be", "PROXY UNKNOWN ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff 65535 65535\r\n", "", TLSInfo{}, nil},
	{"v1, too long", "PROXY UNKNOWN " + strings.Repeat("f", 93), "", TLSInfo{}, ErrMalformed},
	{"v1, LF alone", "PROXY TCP4 192.0.2.9 192.0.2.1 40000 1883\n", "", TLSInfo{}, ErrMalformed},
	{"v1, no such family", "PROXY TCP5 192.0.2.9 192.0.2.1 40000 1883\r\n", "", TLSInfo{}, ErrMalformed},
	{"v1, wrong family", "PROXY TCP4 2001:db8::9 2001:db8::1 40000 1883\r\n", "", TLSInfo{}, ErrMalformed},
	{"v1, IPv4 at an IPv6 port", "PROXY TCP4 192.0.2.9 2001:db8::1 40000 1883\r\n", "192.0.2.9:40000", TLSInfo{}, nil},
	{"v1, IPv4 at a mapped address", "PROXY TCP4 192.0.2.9 ::ffff:192.0.2.1 40000 1883\r\n", "192.0.2.9:40000", TLSInfo{}, nil},
	{"v1, IPv6 at an IPv4 port", "PROXY TCP6 2001:db8::9 192.0.2.1 40000 1883\r\n", "[2001:db8::9]:40000", TLSInfo{}, nil},
	{"v1, two families and the other name", "PROXY TCP6 192.0.2.9 2001:db8::1 40000 1883\r\n", "192.0.2.9:40000", TLSInfo{}, nil},
	{"v1, two families and a zone", "PROXY TCP4 192.0.2.9 fe80::1%eth0 40000 1883\r\n", "", TLSInfo{}, ErrMalformed},
	{"v1, two families and a port too large", "PROXY TCP4 192.0.2.9 2001:db8::1 65536 1883\r\n", "", TLSInfo{}, ErrMalformed},
	{"v1, a port too large", "PROXY TCP4 192.0.2.9 192.0.2.1 65536 1883\r\n", "", TLSInfo{}, ErrMalformed},
	{"v1, a field missing", "PROXY TCP4 192.0.2.9 192.0.2.1 40000\r\n", "", TLSInfo{}, ErrMalformed},
	{"v1, small letters", "proxy TCP4 192.0.2.9 192.0.2.1 40000 1883\r\n", "", TLSInfo{}, ErrAbsent},
	{"MQTT", "\x10\x0d\x00\x04MQTT\x04\x02\x00\x3c\x00\x01a", "", TLSInfo{}, ErrAbsent},
	{"another P", "POST / HTTP/1.1\r\n", "", TLSInfo{}, ErrAbsent},
	{"almost the signature", "\r\n\r\n\x00\r\nQUIT\r", "", TLSInfo{}, ErrAbsent},

	{"v2, IPv4", "#" + tcp4V2 + "000c" + addressesV2, "192.0.2.9:40000", TLSInfo{}, nil},
	{"v2, IPv6", "#" + signatureV2 + `21 21 0024        ; PROXY, TCP over IPv6, 36 bytes
		20010db8000000000000000000000009 20010db8000000000000000000000001 9c40 075b`, "[2001:db8::9]:40000", TLSInfo{}, nil},
	{"v2, datagrams", "#" + signatureV2 + "21 12 000c" + addressesV2, "192.0.2.9:40000", TLSInfo{}, nil},
	{"v2, Unix socket", "#" + signatureV2 + "21 31 00d8" + strings.Repeat("2f", 216), "", TLSInfo{}, nil},
	{"v2, no family", "#" + signatureV2 + "21 00 0000", "", TLSInfo{}, nil},
	{"v2, no family, SNI", "#" + signatureV2 + "21 00 0004 02 0001 61", "", TLSInfo{ServerName: "a"}, nil},
	{"v2, no family, but a transport", "#" + signatureV2 + "21 01 0000", "", TLSInfo{}, ErrMalformed},
	{"v2, LOCAL", "#" + signatureV2 + "20 00 0000", "", TLSInfo{}, nil},
	{"v2, LOCAL with an address", "#" + signatureV2 + "20 11 000c" + addressesV2, "", TLSInfo{}, nil},
	{"v2, LOCAL with anything", "#" + signatureV2 + "20 11 0003 ffffff", "", TLSInfo{}, nil},
	{"v2, SNI", "#" + tcp4V2 + "0010" + addressesV2 + "02 0001 61 ; AUTHORITY", "192.0.2.9:40000", TLSInfo{ServerName: "a"}, nil},
	{"v2, padding and others", "#" + tcp4V2 + "0016" + addressesV2 + `
		04 0002 0000     ; NOOP
		ea 0002 0102     ; custom`, "192.0.2.9:40000", TLSInfo{}, nil},
	{"v2, empty common name", "#" + tcp4V2 + "0021" + addressesV2 + `
		20 0012          ; SSL, 18 bytes
		07 00000000      ; TLS, certificate on this connection and in the session; verified
		21 0007 544c5376312e33
		22 0000          ; common name without a byte`, "", TLSInfo{}, ErrMalformed},
	{"v2, common name", "#" + tcp4V2 + "0027" + addressesV2 + `
		20 0018 07 00000000
		21 0007 544c5376312e33     ; TLSv1.3
		22 0006 646576696365       ; device`, "192.0.2.9:40000", TLSInfo{Version: "TLSv1.3", CommonName: "device"}, nil},
	{"v2, session's certificate", "#" + tcp4V2 + "0027" + addressesV2 + `
		20 0018 05 00000000 21 0007 544c5376312e33 22 0006 646576696365`, "192.0.2.9:40000", TLSInfo{Version: "TLSv1.3", CommonName: "device"}, nil},
	{"v2, certificate not verified", "#" + tcp4V2 + "0027" + addressesV2 + `
		20 0018 07 0000000a 21 0007 544c5376312e33 22 0006 646576696365`, "192.0.2.9:40000", TLSInfo{Version: "TLSv1.3"}, nil},
	{"v2, no certificate", "#" + tcp4V2 + "0027" + addressesV2 + `
		20 0018 01 00000000 21 0007 544c5376312e33 22 0006 646576696365`, "192.0.2.9:40000", TLSInfo{Version: "TLSv1.3"}, nil},
	{"v2, no TLS", "#" + tcp4V2 + "001d" + addressesV2 + "20 000e 06 00000000 22 0006 646576696365", "192.0.2.9:40000", TLSInfo{}, nil},
	{"v2, common name with NUL", "#" + tcp4V2 + "0024" + addressesV2 + "20 0015 07 00000000 21 0007 544c5376312e33 22 0003 610062", "192.0.2.9:40000", TLSInfo{Version: "TLSv1.3", UnusableName: true}, nil},

	{"v2, version 1", "#" + signatureV2 + "11 11 000c" + addressesV2, "", TLSInfo{}, ErrMalformed},
	{"v2, no such command", "#" + signatureV2 + "22 11 000c" + addressesV2, "", TLSInfo{}, ErrMalformed},
	{"v2, no such family", "#" + signatureV2 + "21 41 000c" + addressesV2, "", TLSInfo{}, ErrMalformed},
	{"v2, PROXY without a family and a bad TLV", "#" + signatureV2 + "21 00 0004 02 0002 61", "", TLSInfo{}, ErrMalformed},
	{"v2, shorter than its addresses", "#" + tcp4V2 + "0002 c000", "", TLSInfo{}, ErrMalformed},
	{"v2, announces too much", "#" + tcp4V2 + "1001", "", TLSInfo{}, ErrMalformed},
	{"v2, LOCAL that announces too much", "#" + signatureV2 + "20 00 1001", "", TLSInfo{}, ErrMalformed},
	{"v2, TLV longer than the header", "#" + tcp4V2 + "0010" + addressesV2 + "02 0002 61", "", TLSInfo{}, ErrMalformed},
	{"v2, TLV cut in its length", "#" + tcp4V2 + "000e" + addressesV2 + "02 00", "", TLSInfo{}, ErrMalformed},
	{"v2, inner TLV longer than the outer", "#" + tcp4V2 + "001b" + addressesV2 + "20 000c 07 00000000 21 0005 544c5376", "", TLSInfo{}, ErrMalformed},
	{"v2, SSL without a version", "#" + tcp4V2 + "001d" + addressesV2 + "20 000e 07 00000000 22 0006 646576696365", "", TLSInfo{}, ErrMalformed},
	{"v2, TLS version with a line end", "#" + tcp4V2 + "0018" + addressesV2 + "20 0009 01 00000000 21 0001 0a", "", TLSInfo{}, ErrMalformed},
	{"v2, SSL too short", "#" + tcp4V2 + "0013" + addressesV2 + "20 0004 07 000000", "", TLSInfo{}, ErrMalformed},
	{"v2, two names", "#" + tcp4V2 + "0014" + addressesV2 + "02 0001 61 02 0001 62", "", TLSInfo{}, ErrMalformed},
	{"v2, name with a line end", "#" + tcp4V2 + "0010" + addressesV2 + "02 0001 0a", "", TLSInfo{}, ErrMalformed},
	{"v2, name that is no UTF-8", "#" + tcp4V2 + "0010" + addressesV2 + "02 0001 ff", "", TLSInfo{}, ErrMalformed},
}

func vectorBytes(t testing.TB, in string) []byte {
	if text, ok := strings.CutPrefix(in, "#"); ok {
		return annotated(t, text)
	}
	return []byte(in)
}

// TestProxyHeader gives each header at once with the device's first bytes behind it, and byte by byte.
func TestProxyHeader(t *testing.T) {
	for _, v := range proxyVectors {
		t.Run(v.name, func(t *testing.T) {
			in := vectorBytes(t, v.in)
			var source netip.AddrPort
			if v.source != "" {
				source = netip.MustParseAddrPort(v.source)
			}
			check := func(buf []byte, mode string, want error) {
				t.Helper()
				h, n, err := Parse(buf, mode)
				switch {
				case !errors.Is(err, want):
					t.Errorf("%s, %d bytes: %v, want %v", mode, len(buf), err, want)
				case err != nil && (n != 0 || h != Header{}):
					t.Errorf("%s, %d bytes: %+v and %d with an error", mode, len(buf), h, n)
				case err == nil && (n != len(in) || h.Source != source || h.TLSInfo != v.facts):
					t.Errorf("%s, %d bytes: %+v, %d bytes long", mode, len(buf), h, n)
				}
			}
			required := v.err
			if errors.Is(v.err, ErrAbsent) {
				required = ErrMalformed
			}
			check(append(bytes.Clone(in), "\x10\x0d"...), Accept, v.err)
			check(append(bytes.Clone(in), "\x10\x0d"...), Require, required)
			check(in, Accept, v.err)
			for n := range len(in) {
				if _, _, err := Parse(in[:n], Accept); err == ErrIncomplete {
					continue
				}
				check(in[:n], Accept, v.err) // an error may come early, a header may not
				check(in[:n], Require, required)
				if v.err == nil {
					t.Fatalf("%d of %d bytes were enough", n, len(in))
				}
				break
			}
		})
	}
	if _, _, err := Parse(nil, Require); err != ErrIncomplete {
		t.Errorf("nothing: %v", err)
	}
}

// TestProxyHeaderIsBounded holds how many bytes are waited for.
func TestProxyHeaderIsBounded(t *testing.T) {
	line := append([]byte("PROXY TCP4 "), bytes.Repeat([]byte("1"), 1000)...)
	if _, _, err := Parse(line[:maxProxyV1-1], Accept); err != ErrIncomplete {
		t.Error(err)
	}
	if _, _, err := Parse(line[:maxProxyV1], Accept); !errors.Is(err, ErrMalformed) {
		t.Error(err)
	}
	longest := annotated(t, tcp4V2+"1000"+addressesV2)
	longest = append(longest, 0xEA, 0x0F, 0xF1) // 4 096 - 12 - 3 bytes
	longest = append(longest, make([]byte, 0x0FF1)...)
	if _, n, err := Parse(longest, Require); n != maxProxyV2+fixedProxyV2 || err != nil {
		t.Errorf("the longest header: %d, %v", n, err)
	}
	if _, _, err := Parse(longest[:len(longest)-1], Require); err != ErrIncomplete {
		t.Error(err)
	}
}

func TestAppendProxyHeader(t *testing.T) {
	parse := func(s string) (a netip.AddrPort) {
		if s != "" {
			a = netip.MustParseAddrPort(s)
		}
		return a
	}
	verified := TLSInfo{Version: "TLSv1.3", ServerName: "mqtt.example.com", CommonName: "device"}
	for _, tc := range []struct {
		name, source, destination string
		facts                     TLSInfo
		want                      string
	}{
		{"IPv4", "192.0.2.9:40000", "192.0.2.1:1883", TLSInfo{}, tcp4V2 + "000c" + addressesV2},
		{"mapped on both sides is IPv4", "[::ffff:192.0.2.9]:40000", "[::ffff:192.0.2.1]:1883", TLSInfo{}, tcp4V2 + "000c" + addressesV2},
		{"IPv6, zone left out", "[fe80::9%eth0]:40000", "[fe80::1%eth0]:1883", TLSInfo{}, signatureV2 + `21 21 0024
			fe800000000000000000000000000009 fe800000000000000000000000000001 9c40 075b`},
		{"two families", "192.0.2.9:40000", "[2001:db8::1]:1883", TLSInfo{}, signatureV2 + `21 21 0024
			00000000000000000000ffffc0000209 20010db8000000000000000000000001 9c40 075b`},
		{"the other two", "[2001:db8::9]:40000", "192.0.2.1:1883", TLSInfo{}, signatureV2 + `21 21 0024
			20010db8000000000000000000000009 00000000000000000000ffffc0000201 9c40 075b`},
		{"wildcard", "192.0.2.9:40000", "[::]:1883", TLSInfo{}, tcp4V2 + "000c c0000209 00000000 9c40 075b"},
		{"wildcard of IPv6", "[2001:db8::9]:40000", "0.0.0.0:1883", TLSInfo{}, signatureV2 + `21 21 0024
			20010db8000000000000000000000009 00000000000000000000000000000000 9c40 075b`},
		{"no destination", "192.0.2.9:40000", "", TLSInfo{}, tcp4V2 + "000c c0000209 00000000 9c40 0000"},
		{"no source", "", "192.0.2.1:1883", verified, signatureV2 + "20 00 0000"},
		{"TLS", "192.0.2.9:40000", "192.0.2.1:1883", verified, tcp4V2 + "003a" + addressesV2 + `
			02 0010 6d7174742e6578616d706c652e636f6d  ; AUTHORITY
			20 0018 07 00000000                       ; SSL: certificate, verified
			21 0007 544c5376312e33                    ; TLSv1.3
			22 0006 646576696365                      ; device`},
		{"TLS without a certificate", "192.0.2.9:40000", "192.0.2.1:1883", TLSInfo{Version: "TLSv1.3"}, tcp4V2 + "001e" + addressesV2 + `
			20 000f 01 00000001                       ; SSL: no verified certificate
			21 0007 544c5376312e33                    ; TLSv1.3`},
		{"names that must not be passed on", "192.0.2.9:40000", "192.0.2.1:1883",
			TLSInfo{Version: "TLSv1.3", ServerName: "a\x00b", CommonName: strings.Repeat("n", maxCommonName+1)}, tcp4V2 + "001e" + addressesV2 + `
			20 000f 01 00000001 21 0007 544c5376312e33`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := Append([]byte("before"), parse(tc.source), parse(tc.destination), tc.facts)
			want := append([]byte("before"), annotated(t, tc.want)...)
			if !bytes.Equal(got, want) {
				t.Errorf("got  % x\nwant % x", got, want)
			}
			h, n, err := Parse(got[6:], Require)
			if err != nil || n != len(got)-6 || tc.source != "" && h.Source.Port() != 40000 {
				t.Errorf("read back as %+v, %d, %v", h, n, err)
			}
		})
	}
	longest := TLSInfo{Version: "TLSv1.3", ServerName: strings.Repeat("s", maxAuthority), CommonName: strings.Repeat("n", maxCommonName)}
	b := Append(nil, parse("[2001:db8::9]:40000"), parse("[2001:db8::1]:1883"), longest)
	if h, _, err := Parse(b, Require); len(b) > 500 || err != nil || h.TLSInfo != longest {
		t.Errorf("%d bytes: %+v, %v", len(b), h, err)
	}
	// What brokers look for, read by the library.
	parsed, err := proxyproto.Read(bufio.NewReader(bytes.NewReader(b)))
	if err != nil {
		t.Fatal(err)
	}
	list, _ := parsed.TLVs()
	if ssl, ok := tlvparse.FindSSL(list); !ok || !ssl.Verified() || !ssl.ClientCertConn() || !ssl.ClientCertSess() {
		t.Errorf("%+v", ssl)
	}
}

// FuzzProxyHeader holds that nothing panics, that a longer input does not change what was said of a shorter one, and that
// what was read is written so that it reads the same.
func FuzzProxyHeader(f *testing.F) {
	for _, v := range proxyVectors {
		f.Add(vectorBytes(f, v.in), uint16(10))
	}
	f.Fuzz(func(t *testing.T, in []byte, cut uint16) {
		h, n, err := Parse(in, Accept)
		part := in[:int(cut)%(len(in)+1)]
		ph, pn, perr := Parse(part, Accept)
		known := func(err error) error {
			for _, e := range []error{ErrIncomplete, ErrAbsent, ErrMalformed} {
				if errors.Is(err, e) {
					return e
				}
			}
			return nil
		}
		if perr != ErrIncomplete && (known(perr) != known(err) || pn != n || ph != h) {
			t.Fatalf("%d bytes: %+v, %d, %v; all: %+v, %d, %v", len(part), ph, pn, perr, h, n, err)
		}
		if perr == ErrIncomplete && len(part) >= maxProxyV2+fixedProxyV2 {
			t.Fatalf("%d bytes are not enough", len(part))
		}
		if err != nil {
			if known(err) == nil || n != 0 {
				t.Fatalf("%d, %v", n, err)
			}
			return
		}
		if n > len(in) || len(h.ServerName) > maxAuthority || len(h.CommonName) > maxCommonName {
			t.Fatalf("%d of %d bytes: %+v", n, len(in), h)
		}
		again, _, err := Parse(Append(nil, h.Source, h.Source, h.TLSInfo), Require)
		if h.Version == "" || !h.Source.IsValid() {
			again.Version, again.CommonName, h.Version, h.CommonName = "", "", "", ""
		}
		h.UnusableName = false // such a name is not passed on
		if !h.Source.IsValid() {
			h.ServerName = ""
		}
		if err != nil || again != h {
			t.Fatalf("%+v was written and read as %+v, %v", h, again, err)
		}
	})
}

// TestProxyHeaderLengths holds that the announced length, and nothing behind it, is taken.
func TestProxyHeaderLengths(t *testing.T) {
	in := annotated(t, tcp4V2+"000c"+addressesV2)
	for extra := range 64 {
		b := append(bytes.Clone(in), make([]byte, extra)...)
		for i := range extra {
			b[len(in)+i] = 0x04 // of NOOPs that lie about their length
		}
		binary.BigEndian.PutUint16(b[14:], uint16(12+extra))
		_, n, err := Parse(b, Require)
		if extra == 0 && (err != nil || n != len(in)) || extra > 0 && !errors.Is(err, ErrMalformed) {
			t.Errorf("%d bytes of TLVs: %d, %v", extra, n, err)
		}
	}
}
