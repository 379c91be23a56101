//go:build integration

package console

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
)

// TestRoles signs in with a token that may only read, and with one that may do more.
func TestRoles(t *testing.T) {
	t.Parallel()
	tokens := filepath.Join(t.TempDir(), "tokens.yaml")
	text := "- {name: guest, role: read, sha256: " + client.HashToken("reading") + "}\n- {name: ops, role: operate, sha256: " + client.HashToken("operating") + "}\n"
	if err := os.WriteFile(tokens, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	f := newStand(t, func(_ int, c *node.Config) { c.API.TokensFile = tokens })
	for _, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			b := newBrowser(t, f.ctx, f.fleet.Gateways()[0].URL(), w)
			b.open("/devices/meter-1")
			b.types("Token", "guess"+kb.Enter)
			b.sees("This gateway does not know it.")
			b.types("Token", "reading"+kb.Enter)
			b.sees("Changes by operators", "It is not connected.")
			if b.has("Assign") || b.has("Block") {
				t.Error("a reader is offered what they may not do")
			}
			b.open("/gateways") // the token is still there
			b.sees("Each has a copy")
			if w == phone {
				b.clicks("Menu")
			}
			b.sees("guest", "may read")
			b.clicks("Sign out")
			b.types("Token", "operating"+kb.Enter)
			b.sees("Each has a copy")
			b.clicks("Drain gw-3")
			b.sees("Its devices connect again through the other gateways")
			b.presses(kb.Escape)
			b.seesNot("Its devices connect again through the other gateways")
			if at := b.address(); at != b.base+"/console/gateways" {
				t.Errorf("the address is %s", at)
			}
		})
	}
}

// TestGatewayLost loses another gateway, then the one that serves the page, and then the leader for good. Two people watch, so that no gateway has to be lost
// twice.
func TestGatewayLost(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.assign("meter-1", "west")
	s.connect("meter-1", 1)
	gateways := s.fleet.Gateways()
	var people []*browser
	for _, w := range windows {
		people = append(people, newBrowser(t, s.ctx, gateways[0].URL(), w))
	}
	see := func(texts ...string) {
		t.Helper()
		for _, b := range people {
			b.sees(texts...)
			b.harmless()
		}
	}
	for _, b := range people {
		b.open("")
	}
	see("Everything is healthy", "1 device")
	s.must(gateways[2].Stop(s.ctx))
	see("needs attention", "No answer from gw-3", "Start it, or remove it")
	people[0].open("/gateways")
	people[0].clicks("Drain gw-2")
	people[0].sees("This costs the quorum: only 1 of 3 voters")
	people[0].clicks("Cancel")
	people[0].open("")
	s.must(gateways[2].Start(s.ctx))
	see("Everything is healthy")

	s.must(gateways[0].Stop(s.ctx))
	see("Connection lost, reconnecting", "Also on gw-2")
	s.must(gateways[0].Start(s.ctx))
	for _, b := range people {
		b.seesNot("Connection lost")
	}
	see("Everything is healthy")
	s.must(gateways[0].Stop(s.ctx))
	for _, b := range people {
		b.sees("Connection lost")
		b.clicks("gw-2")
	}
	see("needs attention", "1 device")

	s.must(gateways[2].Stop(s.ctx))
	see("No leader is known", "Start more than half of the voters")
}
