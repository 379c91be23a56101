package proxy

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestCertificateIsTheIdentity has devices that nothing but their certificate tells apart.
func TestCertificateIsTheIdentity(t *testing.T) {
	ca := newAuthority(t, "devices")
	cert, key := ca.server(time.Time{})
	caFile := ca.write("ca.pem", "CERTIFICATE", ca.pair.Certificate[0])
	b := newBroker(t, "w1")
	w := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	w.Write(&fsm.PutSettings{Identity: ptr("{certificate_cn}")})
	w.AddCluster("west", 1, b.change())
	w.Assign("pump 7", "west")
	cfg := testConfig()
	cfg.Listeners[0].TLS = &TLSConfig{CertFile: cert, KeyFile: key, ClientCAFile: caFile, ClientAuth: "optional"}
	g := newTestGateway(t, w, cfg)
	refused := []byte{0x20, 2, 0, 5}
	for _, tc := range []struct {
		name string // "" for a device without a certificate
		want []byte
	}{{"pump 7", accept3}, {"pump 8", refused}, {"pump\x007", refused}, {"", refused}} {
		config := &tls.Config{RootCAs: ca.roots(), ServerName: "mqtt.example.com"}
		if tc.name != "" {
			config.Certificates = []tls.Certificate{ca.client(tc.name, time.Time{})}
		}
		c := tls.Client(g.dial(), config)
		if _, err := c.Write(packet3("same")); err != nil {
			t.Fatal(err)
		}
		expect(t, c, tc.want)
		ask := &route.SyntheticConnect{ClientID: "same"}
		if tc.name != "" {
			ask.Certificate = CertificateNamed(tc.name)
		}
		if e := g.gw.Explain(route.ExplainRequest{Connect: ask}); (e.Refused == route.Routed) != (tc.want[3] == 0) {
			t.Errorf("%q: Explain says refusal %q", tc.name, e.Refused)
		}
	}
}
