package application

import (
	"bufio"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestCredentialsReachOnlyListedClusters(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.listener.Clusters, w.listener.Users = []fsm.ClusterName{"east"}, []string{"backend"}
		w.connect(0, mqtt.CodeNotAuthorized, func(c *mqtt.Connect) { c.Username = []byte("device") })
		w.connect(0, mqtt.CodeNotAuthorized, func(c *mqtt.Connect) { c.HasUsername = false })
		w.connect(0, mqtt.CodeBadAuthMethod, func(c *mqtt.Connect) { c.Properties = []byte{0x15, 0, 1, 'x'} })
		wantEqual(t, "connections of refused clients", len(w.east.listLinks()), 0)
		w.connect(0, 0)
		wantEqual(t, "password", string(w.east.link().connect.Password), "secret")
		wantEqual(t, "connections to an unlisted cluster", len(w.west.listLinks()), 0)
	})
}

func TestWrongPasswordChangesNothing(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent)
		app.subscribe("up", 1)
		w.west.behave(behaviour{refusal: mqtt.CodeBadCredentials})
		wantText(t, string(w.connect(1, mqtt.CodeBadCredentials).connack.ReasonString), "west")
		w.connect(1, mqtt.ReturnBadCredentials, version311)
		pass(5 * time.Second)
		app.expectSilence()
		wantEqual(t, "stored filters", len(w.readRecord().Filters), 1)
		wantEqual(t, "subscribed", w.east.has("up"), true)
	})
}

func TestLaterRefusals(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		w.addBroker("north", behaviour{refusal: mqtt.CodeBadCredentials})
		app.expectSilence()
		wantText(t, w.findLeg("north").Problem, "password")
		w.west.behave(behaviour{refusal: mqtt.CodeBadCredentials}) // the token has expired
		w.west.link().Close()
		app.expectDisconnect(mqtt.CodeNotAuthorized)
	})
}

func TestConnectWhileClustersAreDown(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.east.behave(behaviour{down: true})
		w.west.behave(behaviour{frozen: true})
		w.expectNoConnack(0)
		w.east.behave(behaviour{})
		w.connect(0, 0).subscribe("up", 1)
		wantText(t, w.findLeg("west").Problem, "no answer")
		w.west.behave(behaviour{})
		pass(15 * time.Second)
		wantEqual(t, "subscribed", w.west.has("up"), true)
		wantEqual(t, "problem", w.findLeg("west").Problem, "")
		w.west.behave(behaviour{frozen: true})
		pass(17 * time.Second)
		wantText(t, w.findLeg("west").Problem, "pings")
	})
}

func TestBlock(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		w.ChangeDevice(fsm.DeviceChange{Key: "app", Blocked: new(true)})
		app.expectDisconnect(mqtt.CodeAdministrativeAction)
		w.connect(0, mqtt.CodeBanned)
	})
}

func TestAssignedIdentifier(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, func(c *mqtt.Connect) { c.ClientID = nil })
		wantEqual(t, "length", len(app.connack.AssignedClientID), 23)
		wantEqual(t, "at the broker", string(w.west.link().connect.ClientID), string(app.connack.AssignedClientID))
	})
}

func TestTooManyBrokers(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.connect(0, 0)
		for i := range maxLegs - 2 {
			w.addBroker(fmt.Sprint("c", i), behaviour{})
		}
		w.addBroker("last", behaviour{})
		wantText(t, w.findLeg("last").Problem, "at most 128")
		w.connect(1, mqtt.CodeQuotaExceeded)
	})
}

func TestWill(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.connect(0, 0, withWill, func(c *mqtt.Connect) { c.KeepAlive = 2 }).expect(0)
		wantEqual(t, "will at east", w.east.link().connect.HasWill, false)
		wantEqual(t, "will at west", w.west.link().connect.HasWill, true)
		w.west.link().expect(0) // without a DISCONNECT

		w.connect(0, 0, withWill).send(packet.Disconnect{})
		w.west.link().expectDisconnect(0)

		app := w.connect(0, 0, withWill)
		w.gateways[0].Close(context.Background())
		app.expect(0) // a DISCONNECT would keep libmosquitto from coming back
		w.west.link().expectDisconnect(0)

		w.west.behave(behaviour{down: true})
		w.connect(1, 0, withWill).Close()
		w.east.link().expectMessage("gone")
	})
}

var badPackets = map[string]byte{
	"\x30\xff\xff\xff\x7f":                 mqtt.CodePacketTooLarge,
	"\x30\xff\xff\xff\xff\x01":             mqtt.CodeMalformedPacket, // five bytes of length
	"\x30\x02\x00\x09":                     mqtt.CodeMalformedPacket, // the topic is cut short
	"\x30\x04\x00\x01#\x00":                mqtt.CodeTopicNameInvalid,
	"\x30\x04\x00\x01\xff\x00":             mqtt.CodeTopicNameInvalid,
	"\x30\x07\x00\x01a\x03\x23\x00\x01":    packet.CodeTopicAliasInvalid,
	"\x30\x05\x00\x01a\x01\x7f":            mqtt.CodeMalformedPacket, // unknown property
	"\x32\x06\x00\x01a\x00\x00\x00":        mqtt.CodeMalformedPacket, // packet identifier 0
	"\x80\x00":                             mqtt.CodeMalformedPacket, // flags
	"\x82\x06\x00\x01\x00\x00\x01a":        mqtt.CodeMalformedPacket, // no options
	"\x82\x03\x00\x01\x00":                 mqtt.CodeMalformedPacket, // no filter
	"\x10\x00":                             mqtt.CodeProtocolError,   // second CONNECT
	"\xe0\x07\x00\x05\x11\x00\x00\x00\x01": mqtt.CodeProtocolError,   // expiry only in the DISCONNECT
}

func TestBadPackets(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		for bad, code := range badPackets {
			t.Logf("%q", bad)
			app := w.connect(0, 0)
			_, _ = app.Write([]byte(bad))
			app.expectDisconnect(code)
			w.east.link().expect(0)
		}
	})
}

// FuzzSession sends any bytes from both sides. The bubble fails if a goroutine hangs or is left over.
func FuzzSession(f *testing.F) {
	for bad := range badPackets {
		f.Add([]byte(bad), []byte(bad), false)
	}
	f.Add([]byte("\x82\x06\x00\x01\x00\x01#\x01\x34\x07\x00\x03all\x00\x01\x40\x02\x00\x02"),
		[]byte("\x32\x06\x00\x01a\x00\x01\x00\x40\x02\x00\x02"), true)
	f.Fuzz(func(t *testing.T, fromApplication, fromBroker []byte, old bool) {
		runWorld(t, func(t *testing.T, w *world) {
			edits := []func(*mqtt.Connect){persistent}
			if old {
				edits = append(edits, version311)
			}
			app := w.connect(0, 0, edits...)
			go w.east.link().Write(fromBroker[:min(len(fromBroker), 4096)])
			go app.Write(fromApplication[:min(len(fromApplication), 4096)])
			pass(time.Second)
			w.connect(1, 0).subscribe("still/works", 1)
		})
	})
}

// expectNoConnack connects an application that the gateway closes without an answer, so that it tries again.
func (w *world) expectNoConnack(gateway int, edits ...func(*mqtt.Connect)) {
	w.t.Helper()
	p := w.sendConnect(gateway, edits...)
	go p.readPackets(bufio.NewReader(p), nil)
	p.expect(0)
}
