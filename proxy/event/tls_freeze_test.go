package event

import (
	"crypto/tls"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/tlsrecord"
)

// TestWithMovableTLS repeats tests of TLS behaviour with the record layer of package tlsrecord.
func TestWithMovableTLS(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"TLS":                  TestTLS,
		"TLSByteByByte":        TestTLSByteByByte,
		"TLSClient":            TestTLSClient,
		"CloseDuringHandshake": TestCloseDuringHandshake,
		"KeyUpdatesAreBounded": TestKeyUpdatesAreBounded,
		"TinyRecordsTakeTurns": TestTinyRecordsTakeTurns,
		"Records":              TestRecords,
	} {
		t.Run(name, test)
	}
}

func usesMovableTLS(t testing.TB) bool { return strings.HasPrefix(t.Name(), "TestWithMovableTLS/") }

// connectTLS12 returns both ends of a connection, and what the client reads from its socket.
func connectTLS12(t *testing.T, g *Group, movable bool, suite uint16) (*Conn, *tls.Conn, *tapped) {
	t.Helper()
	config, accepted := serverConfig(t), make(chan *Conn, 1)
	_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
		c.StartMovableTLS(config, true, movable, time.Now().Add(patience), func(*tls.ConnectionState, error) { accepted <- c })
	})
	tap := &tapped{Conn: dial(t, addr)}
	client := tls.Client(tap, &tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{suite}})
	if err := client.Handshake(); err != nil {
		t.Fatal(err)
	}
	return wait(t, accepted, "the handshake"), client, tap
}

const suiteGCM, suiteCBC = tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA

// Close sends close_notify on both record layers, but not once another process may have the keys.
func TestFrozenTLSClosesSilently(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		for name, tc := range map[string]struct {
			movable  bool
			suite    uint16
			obstacle tlsrecord.Obstacle
			then     func(*Conn)
			notifies bool
		}{
			"off":       {false, suiteGCM, tlsrecord.ObstacleOff, (*Conn).DiscardTLS, true},
			"CBC":       {true, suiteCBC, tlsrecord.ObstacleCipher, (*Conn).DiscardTLS, true},
			"frozen":    {true, suiteGCM, "", func(*Conn) {}, false},
			"thawed":    {true, suiteGCM, "", (*Conn).ThawTLS, true},
			"discarded": {true, suiteGCM, "", func(c *Conn) { c.DiscardTLS(); c.ThawTLS() }, false},
		} {
			c, _, tap := connectTLS12(t, g, tc.movable, tc.suite)
			on(t, c.Loop(), func() {
				if _, err := c.FreezeTLS(); c.TLSObstacle() != tc.obstacle || (err == nil) != (tc.obstacle == "") {
					t.Errorf("%s: obstacle %q, %v", name, c.TLSObstacle(), err)
				}
				tc.then(c)
				c.Close()
			})
			if last, err := io.ReadAll(tap); err != nil || len(last) > 0 != tc.notifies {
				t.Errorf("%s: ends with % x, %v", name, last, err)
			}
		}
	})
}

func TestAdoptedTLSKeepsItsLimitAndItsInput(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		c, client, tap := connectTLS12(t, g, true, suiteGCM)
		_, _ = client.Write(make([]byte, 1101))
		on(t, c.Loop(), func() {
			c.LimitRecords(512)
			c.SetHandler(handler(func(c *Conn, _ Events) {
				if n, _ := c.Read(make([]byte, 1)); n == 0 {
					return
				}
				state, _ := c.FreezeTLS()
				c.x.top, c.x.tls = nil, nil
				if err := c.AdoptTLS(state); err != nil {
					t.Error(err)
				}
				if _, err := c.Read(make([]byte, 1)); err != ErrAgain {
					t.Errorf("read before ThawTLS: %v", err)
				}
				c.handler = handler(echo)
				c.ThawTLS()
			}))
		})
		if _, err := io.ReadFull(client, make([]byte, 1100)); err != nil || !slices.Equal(tap.records(), []int{512, 512, 76}) {
			t.Errorf("records of %v, %v", tap.records(), err)
		}
	})
}
