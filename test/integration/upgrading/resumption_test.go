//go:build integration && linux

package upgrading

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var resumingTransports = slices.Concat(transports[2:], []transport{{"wss12", listenerSecureWebSocket, tls.VersionTLS12}})

// firstTicket is a cache that never takes a second ticket, so that each connect needs the key of the first gateway.
type firstTicket struct{ tls.ClientSessionCache }

func (c firstTicket) Put(key string, s *tls.ClientSessionState) {
	if _, has := c.Get(key); !has {
		c.ClientSessionCache.Put(key, s)
	}
}

// ticketHolders connects one device for each of resumingTransports.
type ticketHolders struct {
	w      *world
	caches []firstTicket
	number int
}

func (h *ticketHolders) connectAll(g *gateway, wantResumed bool) (devices []*device) {
	h.w.t.Helper()
	h.number++
	for i, t := range resumingTransports {
		if i == len(h.caches) {
			h.caches = append(h.caches, firstTicket{tls.NewLRUClientSessionCache(1)})
		}
		resumed := !wantResumed
		h.w.adjustTLS = func(c *tls.Config) {
			c.ClientSessionCache = h.caches[i]
			c.VerifyConnection = func(s tls.ConnectionState) error { resumed = s.DidResume; return nil }
		}
		d, err := h.w.connectDevice(g, t, h.number)
		h.w.must(err)
		if devices = append(devices, d); resumed != wantResumed {
			h.w.t.Errorf("%s: resumed: %t", d.id, resumed)
		}
	}
	return devices
}

func (w *world) awaitMetricLine(g *gateway, line string) {
	w.await(line+" at "+g.name, func() error {
		res, err := http.Get(g.url + "/metrics")
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if text, _ := io.ReadAll(res.Body); !bytes.Contains(text, []byte(line+"\n")) {
			return fmt.Errorf("not among the metrics (%s)", res.Status)
		}
		return nil
	})
}

func TestTicketsOutliveTheirGateway(t *testing.T) {
	w := newWorld(t)
	for _, g := range w.gateways {
		w.awaitMetricLine(g, "turnout_tls_ticket_keys 3")
	}
	issuer, other := w.gateways[0], w.gateways[1]
	h := &ticketHolders{w: w}
	h.connectAll(issuer, false)
	w.kill(issuer)
	w.finishTraffic(h.connectAll(other, true))
	w.awaitMetricLine(other, `turnout_tls_resumptions_total{listener="wss",result="resumed"} 2`)
	w.startProcess(issuer)
	w.awaitFleet()
	w.awaitMetricLine(issuer, "turnout_tls_ticket_keys 4")
	h.connectAll(issuer, true)
	w.resumeWithTools(issuer, other)
}

// A single gateway has nobody to ask for its keys.
func TestTicketsOutliveUpgradesButNoRestart(t *testing.T) {
	w := newWorldOf(t, current)
	g, h := w.gateways[0], &ticketHolders{w: w}
	devices := slices.Concat(h.connectAll(g, false), h.connectAll(g, true))
	if u := w.upgrade(g, g); u.Kept != len(devices) {
		t.Errorf("of %d sessions: %+v", len(devices), u)
	}
	devices = append(devices, h.connectAll(g, true)...)
	w.finishTraffic(devices)
	w.expectOneConnect(devices)
	w.kill(g)
	w.startProcess(g)
	w.awaitFleet()
	h.connectAll(g, false) // so no key was on disk
}

// resumeWithTools has OpenSSL and GnuTLS send a CONNECT in a resumed session, and read the CONNACK.
func (w *world) resumeWithTools(issuer, other *gateway) {
	expect := func(want, command string, args ...any) {
		w.t.Helper()
		words := strings.Fields(fmt.Sprintf(command, args...))
		cmd := exec.CommandContext(w.ctx, words[0], words[1:]...)
		cmd.Stdin = strings.NewReader("\x10\x10\x00\x04MQTT\x04\x02\x00\x3c\x00\x04tool\xe0\x00")
		out, err := cmd.CombinedOutput()
		if !bytes.Contains(out, []byte(want)) || !bytes.Contains(out, []byte{connack, 2, 0, 0}) {
			w.t.Errorf("%s: no %q or no CONNACK: %v\n%s", words, want, err, out)
		}
	}
	const openssl = "openssl s_client -ign_eof -tls1_%d -connect 127.0.0.1:%d -sess_%s %s"
	ticket := filepath.Join(w.dir, "ticket")
	for listener, another := range map[int]int{listenerTLS: listenerWithoutHandOver, listenerWithoutHandOver: listenerTLS} {
		for _, minor := range []int{2, 3} {
			expect("New, TLS", openssl, minor, issuer.ports[listener], "out", ticket)
			expect("Reused, TLS", openssl, minor, other.ports[listener], "in", ticket)
			expect("New, TLS", openssl, minor, other.ports[another], "in", ticket)
			expect("This is a resumed session", "gnutls-cli --resume --waitresumption --x509cafile %s "+
				"--priority NORMAL:-VERS-ALL:+VERS-TLS1.%d -p %d 127.0.0.1", w.authority.CAFile(), minor, other.ports[listener])
		}
	}
}
