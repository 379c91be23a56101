package websocket

import (
	"net/netip"
	"strings"
	"testing"
)

func clientOf(header, lines, peer string) string {
	request := []byte("GET /mqtt HTTP/1.1\r\n" + lines + "\r\n\r\n")
	return ForwardedFor(request, header, netip.MustParseAddrPort(peer), netip.MustParsePrefix("10.0.0.0/8").Contains).String()
}

func TestForwardedFor(t *testing.T) {
	const proxy, device = "10.0.0.1:5", "192.0.2.9:5"
	for lines, want := range map[string]string{
		"X-For: 192.0.2.9":                                               device,
		"X-For: 192.0.2.66, 192.0.2.9,,\t10.0.0.2":                       device,
		"X-For: 192.0.2.66\r\nx-for: 192.0.2.9\r\nX-For: 10.0.0.2":       device,
		"X-For: 192.0.2.9\r\nX-Real-IP: 192.0.2.66\r\nX_For: 192.0.2.66": device,
		"X-For: 192.0.2.9\r\n\r\nX-For: 192.0.2.66":                      device,
		"X-For: ::ffff:192.0.2.9, ::ffff:10.0.0.2":                       device,
		"X-For: 192.0.2.9:77":                                            "192.0.2.9:77",
		"X-For: 2001:db8::9":                                             "[2001:db8::9]:5",
		"X-For: [2001:db8::9]:77":                                        "[2001:db8::9]:77",
		"X-For: 10.0.0.3, 10.0.0.2":                                      "10.0.0.3:5",
		"X-For: 192.0.2.66, unknown":                                     proxy,
		"X-For:":                                                         proxy,
		"X-For: 192.0.2.66" + strings.Repeat(" ", MaxHead):               proxy,
		`Forwarded: for=192.0.2.66, proto=https;For="[2001:db8::9]"`:     "[2001:db8::9]:5",
		`Forwarded: for="192.0.2.9:_a";host="a\",for=192.0.2.66;b"`:      device,
		"Forwarded: for=192.0.2.66, proto=https":                         proxy,
	} {
		header, _, _ := strings.Cut(lines, ":")
		if got := clientOf(header, lines, proxy); got != want {
			t.Errorf("%.80q: %s, want %s", lines, got, want)
		}
		if got := clientOf(header, lines, "192.0.2.1:5"); got != "192.0.2.1:5" {
			t.Errorf("%.80q counts without a proxy: %s", lines, got)
		}
	}
}

// Nothing that a client writes into the header outweighs the entry that the proxy appends.
func FuzzForwardedFor(f *testing.F) {
	f.Add(`for="192.0.2.66`)
	f.Add(`192.0.2.66, \"`)
	f.Fuzz(func(t *testing.T, sent string) {
		sent = strings.ReplaceAll(sent[:min(len(sent), 1000)], "\n", "")
		for header, entry := range map[string]string{"X-For": "192.0.2.9", "Forwarded": `for="192.0.2.9"`} {
			if got := clientOf(header, header+": "+sent+", "+entry, "10.0.0.1:5"); got != "192.0.2.9:5" {
				t.Errorf("%s: %s", header, got)
			}
		}
	})
}
