package upstream

import (
	"crypto/tls"
	"encoding/pem"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// TestPrivateManagementCA asks a management API whose certificate only the reference of the cluster makes trusted, and replaces what the
// reference leads to.
func TestPrivateManagementCA(t *testing.T) {
	nodes := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.Write([]byte(`{"id":"1"}`))
			return
		}
		w.Write([]byte(`[{"node":"emqx@10.0.0.1","node_status":"running"}]`))
	})
	server := fakeTLS(t, nodes)
	plain := fake(t, nodes)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	write := func(text string) {
		if err := os.WriteFile(ca, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	good := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	h := driver.NewHTTPClient(loopback(t))
	t.Cleanup(h.Close)
	ask := func(url, ref string) error {
		spec := emqxSpec(url)
		spec.ManagementCA = ref
		_, err := newDriver(spec, h).Members(t.Context(), nil)
		return err
	}
	for _, tt := range []struct{ name, pem, url, ref, want string }{
		{"the system's authorities", good, server.URL, "", "unreachable: no TLS connection: the server's certificate is signed by an unknown authority"},
		{"no certificate", "text", server.URL, "file:" + ca, "no_credential: \"file:" + ca + "\" holds no certificate in PEM form"},
		{"the right one", good, server.URL, "file:" + ca, ""},
		{"cut short, so the last good one", good[:100], server.URL, "file:" + ca, ""},
		{"another name", good, strings.Replace(server.URL, "127.0.0.1", "localhost", 1), "file:" + ca, "unreachable: no TLS connection: the server's certificate is for another host name"},
		{"no file any more", "", server.URL, "file:" + ca + ".old", "no_credential: \"file:" + ca + ".old\" cannot be read"},
		{"no TLS there", good, strings.Replace(plain, "http:", "https:", 1), "file:" + ca, "unreachable: no TLS connection: the server does not use TLS on this port"},
		{"a URL without TLS", good, plain, "file:" + ca, ""},
	} {
		write(tt.pem)
		if err := ask(tt.url, tt.ref); (err == nil) != (tt.want == "") || err != nil && err.Error() != tt.want {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
		}
	}

	// The channel uses the same URLs, and so the same authorities.
	write(good)
	reg := prometheus.NewRegistry()
	c := NewCommander(CommanderOptions{Guard: loopback(t), Logger: quiet(), Metrics: NewMetrics(reg), Now: time.Now})
	t.Cleanup(c.Close)
	x := Target{Key: "meter-1", Cluster: &fsm.Cluster{Name: "west", Spec: emqxSpec(server.URL)}}
	x.Cluster.Spec.Channel.Kind = fsm.ChannelEMQX
	if r := c.Send(t.Context(), x, Command{}); r.Outcome != driver.Rejected || !strings.Contains(r.Detail, "unknown authority") {
		t.Errorf("without the authority: %+v", r)
	}
	x.Cluster.Spec.ManagementCA = "file:" + ca
	if r := c.Send(t.Context(), x, Command{}); r.Outcome != driver.Dispatched {
		t.Errorf("with the authority: %+v", r)
	}
	if n := gauge(t, reg, "turnout_commands_total", "outcome", "dispatched"); n != 1 {
		t.Errorf("the released constructor counts %v commands", n)
	}
}

// TestRefusedTLS asks a server that wants a client certificate.
func TestRefusedTLS(t *testing.T) {
	server := newServer(t, listen(), http.NotFound)
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	t.Setenv("TURNOUT_TEST_CA", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	h := driver.NewHTTPClient(loopback(t))
	t.Cleanup(h.Close)
	spec := emqxSpec(server.URL)
	spec.ManagementCA = "env:TURNOUT_TEST_CA"
	if _, err := newDriver(spec, h).Members(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "the server refuses it") {
		t.Errorf("got %v", err)
	}
}
