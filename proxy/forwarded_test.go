package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// Devices come through an HTTP proxy at 10.0.0.1 and then through a TCP balancer.
func TestForwardedAddressCountsEverywhere(t *testing.T) {
	cfg := testConfig()
	l := &cfg.Listeners[0]
	l.WebSocketPath, l.ProxyProtocol, l.Trusted, l.ConnectsPerSource = "/mqtt", ProxyAccept, []string{"127.0.0.0/8"}, 1
	l.Forwarded = &ForwardedConfig{Header: "X-Forwarded-For", From: []string{"10.0.0.1/32"}}
	b := newBrokerBehind(t, "l1", headers)
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	tb.AddCluster("lab", 1, b.change())
	spec := tb.Topology().Cluster("lab").Spec
	spec.ProxyProtocol = fsm.ProxyV2
	tb.Write(&fsm.PutCluster{Name: "lab", Spec: spec})
	tb.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "lab", Action: fsm.RuleCluster, Cluster: "lab", Match: fsm.RuleMatch{Source: "192.0.2.0/24"}}})
	w := newTestGateway(t, tb, cfg)
	const viaProxy = "PROXY TCP4 10.0.0.1 127.0.0.1 4000 80\r\n"
	isAccepted := func(preface, address string) bool {
		c := w.dial()
		d := &wsDevice{Conn: c, in: bufio.NewReader(c)}
		fmt.Fprintf(c, "%s%s", preface, upgradeRequest("/mqtt", "mqtt", "X-Forwarded-For: "+address+"\r\n"))
		if _, err := http.ReadResponse(d.in, nil); err != nil {
			t.Fatal(err)
		}
		_, _ = d.Write(packet3(address))
		connack := make([]byte, 4)
		if _, err := io.ReadFull(d, connack); err != nil {
			t.Fatal(err)
		}
		return connack[3] == 0
	}
	for i := range 10 {
		address := fmt.Sprint("192.0.2.", i)
		if !isAccepted(viaProxy, address) {
			t.Fatalf("%s is refused", address)
		}
		if h, _, _, _ := b.seen()[i].said(t); h.SourceAddr.String() != address+":4000" {
			t.Errorf("the broker sees %s as %s", address, h.SourceAddr)
		}
	}
	if page, _ := w.gw.ListSessions(SessionFilter{}, 0, 20); strings.Count(fmt.Sprint(page), "192.0.2.7:4000") != 1 {
		t.Errorf("sessions: %v", page)
	}
	eventually(t, "the address in the connection log", func() bool {
		entries, _ := w.gw.Connections().List(connlog.Filter{Device: "192.0.2.7"}, 1)
		return len(entries) == 1 && entries[0].Source.String() == "192.0.2.7:4000"
	})
	if isAccepted("", "192.0.2.20") || isAccepted("PROXY TCP4 10.0.0.2 127.0.0.1 4000 80\r\n", "192.0.2.21") {
		t.Error("a header counts that the TCP balancer only passed on")
	}
	eventually(t, "the limit of one source", func() bool { return !isAccepted(viaProxy, "192.0.2.1") })
}

func TestForwardedConfig(t *testing.T) {
	for want, change := range map[string]func(*ListenerConfig){
		"forwarded: only with": func(l *ListenerConfig) { l.WebSocketPath = "" },
		"forwarded.header":     func(l *ListenerConfig) { l.Forwarded.Header = "X-Real-IP, Forwarded" },
		"forwarded.from:":      func(l *ListenerConfig) { l.Forwarded.From = nil },
		"forwarded.from[0]":    func(l *ListenerConfig) { l.Forwarded.From[0] = "nginx" },
	} {
		cfg := testConfig()
		l := &cfg.Listeners[0]
		l.WebSocketPath, l.Forwarded = "/mqtt", &ForwardedConfig{Header: "X-Real-IP", From: []string{"10.0.0.0/8"}}
		change(l)
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}
