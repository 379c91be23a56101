package tlsrecord

import (
	"crypto/fips140"
	"crypto/tls"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestEveryCipherSuiteWorks(t *testing.T) {
	for _, s := range append(tls.CipherSuites(), tls.InsecureCipherSuites()...) {
		if !slices.Contains(s.SupportedVersions, tls.VersionTLS12) {
			continue
		}
		want := ObstacleCipher
		if strings.Contains(s.Name, "GCM") || strings.Contains(s.Name, "CHACHA20") {
			want = ""
		}
		for _, server := range []bool{true, false} {
			t.Run(s.Name, func(t *testing.T) { checkHandshake(t, variant{server, s.ID}.newLink(), want) })
		}
	}
}

// checkHandshake connects and exchanges data, on whichever record layer results.
func checkHandshake(t *testing.T, l *link, want Obstacle) Result {
	t.Helper()
	r := l.connect(t, "early")
	if r.Obstacle != want || (r.Conn == nil) == (r.Fallback == nil) {
		t.Fatalf("obstacle %q, want %q; with a fallback: %v", r.Obstacle, want, r.Fallback != nil)
	}
	if want != "" {
		expectData(t, r.Fallback, "early")
		exchange(t, r.Fallback, l.peer)
		return r
	}
	c := move(t, r.Conn)
	expectData(t, c, "early")
	exchange(t, move(t, c), l.peer)
	return r
}

func TestKindsOfHandshakes(t *testing.T) {
	for name, prepare := range map[string]func(*link){
		"byte by byte": func(l *link) { l.ourEnd.maxRead = 1 },
		"tickets":      useTickets,
		"tickets after a client certificate": func(l *link) {
			useTickets(l)
			l.ourConfig.ClientAuth, l.peerConfig.ClientAuth = tls.RequireAnyClientCert, tls.RequireAnyClientCert
		},
		"HelloRetryRequest": func(l *link) {
			map[bool]*tls.Config{true: l.ourConfig, false: l.peerConfig}[l.server].CurvePreferences = []tls.CurveID{tls.CurveP256}
		},
		"config for the client": func(l *link) {
			l.ourConfig.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return l.newConfig(), nil }
		},
		"hello in many records": func(l *link) {
			l.peerEnd.rewrite = func(flight []byte) (split []byte) {
				l.peerEnd.rewrite = nil
				for part := range slices.Chunk(flight[headerBytes:recordBytes(flight)], 7) {
					split = slices.Concat(split, flight[:3], []byte{0, byte(len(part))}, part)
				}
				return append(split, flight[recordBytes(flight):]...)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachVariant(t, func(t *testing.T, v variant) {
				l := v.newLink()
				prepare(l)
				checkHandshake(t, l, "")
				if l.ourConfig.KeyLogWriter != nil {
					t.Error("the shared config has a key log")
				}
			})
		})
	}
}

func useTickets(l *link) {
	l.ourConfig.ClientSessionCache, l.peerConfig.ClientSessionCache = tls.NewLRUClientSessionCache(1), tls.NewLRUClientSessionCache(1)
}

func TestDataThatArrivesWithFinished(t *testing.T) {
	for v, want := range map[variant]Obstacle{ // in these the peer's second flight ends the handshake
		{true, 0}: "", {false, aes128TLS12}: "", {false, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA}: ObstacleCipher,
	} {
		l := v.newLink()
		var held []byte
		writes := 0
		l.peerEnd.rewrite = func(flight []byte) (sent []byte) {
			held = append(held, flight...)
			if writes++; writes != 2 {
				sent, held = held, nil
			}
			return sent
		}
		checkHandshake(t, l, want)
	}
}

func TestResumedSessions(t *testing.T) {
	for v, want := range map[variant]Obstacle{
		{true, 0}: "", {true, aes128TLS12}: ObstacleResumed, {false, aes128TLS12}: ObstacleResumed,
	} {
		first, second := v.newLink(), v.newLink()
		useTickets(first)
		checkHandshake(t, first, "")
		second.ourConfig, second.peerConfig = first.ourConfig, first.peerConfig
		if !checkHandshake(t, second, want).Agreed.DidResume {
			t.Errorf("%v: not resumed", v)
		}
	}
}

// A later crypto/tls could log or send something else. The sequence number is then not guessed.
func TestUnverifiedKeysAreNotUsed(t *testing.T) {
	forEachVariant(t, func(t *testing.T, v variant) {
		for _, spoil := range []func(*handshake){
			func(h *handshake) { h.secrets = keyLog{} },
			func(h *handshake) { h.tap.lastSent[20]++ },
		} {
			l := v.newLink()
			h := newHandshake(l.ourEnd, l.ourConfig, v.server)
			l.runHandshakes(t, "", h.tls.Handshake)
			spoil(h)
			if c, obstacle := h.takeOver(new(h.tls.ConnectionState()), &Cache{}); c != nil || obstacle != ObstacleKeys {
				t.Errorf("obstacle %q", obstacle)
			}
		}
	})
}

func TestFIPSModeStaysWithCryptoTLS(t *testing.T) {
	if fips140.Enabled() {
		checkHandshake(t, variant{true, 0}.newLink(), ObstacleFIPS)
		if _, err := Import(readGoldenState(t), nil, &Cache{}); err == nil {
			t.Error("a state was imported")
		}
		return
	}
	for _, mode := range []string{"on", "only"} {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "GODEBUG=fips140="+mode)
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", mode, err, out)
		}
	}
}

func TestResumedSessionsMoveWithWrappedTickets(t *testing.T) {
	v := variant{true, aes128TLS12}
	first := v.newLink()
	useTickets(first)
	first.ourConfig.WrapSession, first.ourConfig.UnwrapSession = first.ourConfig.EncryptTicket, first.ourConfig.DecryptTicket
	checkHandshake(t, first, "")
	for range 2 { // the second uses the ticket of a resumed session
		next := v.newLink()
		next.ourConfig, next.peerConfig = first.ourConfig, first.peerConfig
		if !checkHandshake(t, next, "").Agreed.DidResume {
			t.Error("not resumed")
		}
	}
}
