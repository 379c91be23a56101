//go:build integration

package console

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestDailyWork sets a cluster's topics, reads a device's session, gets its reply, ranks it, and changes a selection.
func TestDailyWork(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.startBrokers("west")
	spec := client.ClusterSpec{Driver: "static", Addresses: s.brokers["west"].Overrides(), Channel: &client.ChannelSpec{Kind: "mqtt"}}
	spec.Sharing = "shared"
	s.written("add a cluster", func() error {
		_, err := s.api().PutCluster(s.ctx, "west", spec, client.WriteOptions{WaitAll: true})
		return err
	})
	s.eventually("feature level 7, which notes subscriptions", func() (bool, string) {
		status, err := s.api().Status(s.ctx)
		return status.Features >= 7, fmt.Sprint(err)
	})
	for _, w := range windows {
		id, odd := w.name+"-1", evil+"\u202e"
		s.assign(id, "west")
		s.assign(w.name+odd, "west")
		d, err := harness.ConnectDevice(s.ctx, harness.DeviceOptions{
			Address: s.fleet.Gateways()[1].MQTT(), ClientID: id, Username: odd, KeepAlive: 300,
			Subscribe: []string{w.name + "/" + id + "/do", odd},
		})
		s.must(err)
		t.Cleanup(d.Kill)

		b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		b.open("/clusters/west")
		b.clicks("Change")
		b.types("Command topic", w.name+"/{key}/do")
		b.types("Reply topic", "up/{key}/{id}")
		b.inspects(w, "channel")
		b.clicks("Change")
		b.seesNot("Change west")

		b.open("/devices/" + id)
		b.clicks("Send command")
		b.types("ID", id)
		b.chooses("Wait for a reply", "45s")
		b.clicks("Send")
		s.eventually("the command", func() (bool, string) { return len(d.Received()) > 0, b.text() })
		s.must(d.Publish(s.ctx, harness.Message{Topic: "up/" + id + "/" + id, Payload: []byte(odd + "\x1b[2J"), QoS: 1}))
		b.sees(evil + `\u202e\u001b[2J`)
		b.do("refresh", chromedp.Evaluate[chromedp.Void](`dispatchEvent(new Event('refresh'))`))
		b.sees("User name\n\""+evil, "300 s", "In\n1 message,", "Out\n1 message,", evil+`\u202e" QoS 1`)
		b.inspects(w, "device")

		b.open("/sessions?window=0s&count=messages")
		b.sees("2 messages in 1 connection", id)
		b.chooses("Count", "connects")
		b.sees(" by ", id)
		b.inspects(w, "connects")

		b.changesSelection(w, id)
		<-d.Done()
	}
}

// changesSelection works on two devices whose keys begin with the name of the window. Only id is connected.
func (b *browser) changesSelection(w window, id string) {
	b.open("/devices?connected=true&order=desc&q=" + w.name)
	b.sees("1 device\n", id)
	b.clicks("only connected")
	b.sees("2 devices\n", evil)
	b.clicks("Select " + id)
	b.clicks("Select all loaded")
	b.sees("2 selected")
	b.inspects(w, "selection")
	for _, step := range [][2]string{
		{"Assign", "Assigned 2"}, {"Block", "\nblocked"}, {"Disconnect", "Closing 1 connection"},
		{"Unblock", "Unblocked 2"}, {"Remove", "No record matches"},
	} {
		b.clicks(step[0])
		b.sees(step[0] + " 2 devices")
		b.seesNot("Checking…")
		b.clicks(step[0])
		b.seesNot(step[0] + " 2 devices")
		b.sees(step[1])
	}
}
