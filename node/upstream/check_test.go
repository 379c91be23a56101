package upstream

import (
	"crypto/tls"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// finds compares findings with lines of the form "wrong field: part of the text" or "maybe field: part of the text".
func finds(t *testing.T, got []Finding, want ...string) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%+v, want %q", got, want)
		return
	}
	for i, f := range got {
		line := "maybe " + f.Field + ": "
		if f.Wrong {
			line = "wrong " + f.Field + ": "
		}
		if text, ok := strings.CutPrefix(want[i], line); !ok || !strings.Contains(f.Text, text) {
			t.Errorf("%s%s, want %q", line, f.Text, want[i])
		}
	}
}

// patientChecker does not run out of time on a busy machine.
func patientChecker(g *driver.Guard) *Checker {
	c := NewChecker(g)
	c.limits = checkLimits{all: time.Minute, first: time.Minute, second: time.Minute}
	return c
}

// onlyMQTT is a plain node that closes the connection when something else than a CONNECT comes.
func onlyMQTT(t *testing.T) string {
	t.Helper()
	return serving(t, func(conn net.Conn) {
		defer conn.Close()
		b := make([]byte, 36) // as long as the CONNECT of a probe
		if _, err := io.ReadFull(conn, b); err == nil && b[0] == 0x10 {
			_, _ = io.WriteString(conn, "\x20\x02\x00\x00")
			_, _ = io.Copy(io.Discard, conn)
		}
	})
}

func staticSpec(address string) fsm.ClusterSpec {
	s := fsm.DefaultSpec()
	s.Driver, s.Addresses = fsm.DriverStatic, map[fsm.NodeName]string{"n": address}
	return s
}

func TestCheckNodes(t *testing.T) {
	t.Parallel()
	server := fakeTLS(t, nil) // for its certificate
	config := &tls.Config{Certificates: server.TLS.Certificates}
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	trusting := &fsm.UpstreamTLS{CA: "file:" + ca}
	demands := func(tls *fsm.UpstreamTLS, header string) string {
		return demanding(t, &fsm.ClusterSpec{TLS: tls, ProxyProtocol: header}, config)
	}
	for name, tc := range map[string]struct {
		address string
		tls     *fsm.UpstreamTLS
		header  string
		want    []string
	}{
		"works":                         {demands(nil, ""), nil, "", nil},
		"works with TLS and a header":   {demands(trusting, fsm.ProxyV2), trusting, fsm.ProxyV2, nil},
		"TLS is missing":                {demands(trusting, ""), nil, "", []string{"wrong addresses: expects TLS (--tls)"}},
		"TLS is too much":               {onlyMQTT(t), trusting, "", []string{"wrong addresses: does not use TLS"}},
		"the header is missing":         {demands(nil, fsm.ProxyV2), nil, "", []string{"wrong addresses: expects a PROXY header"}},
		"TLS and the header is missing": {demands(trusting, fsm.ProxyV2), nil, "", []string{"wrong addresses: expects TLS (--tls), and the port expects a PROXY header"}},
		"unknown authority":             {demands(trusting, ""), &fsm.UpstreamTLS{}, "", []string{"maybe addresses: authority"}},
		"another name":                  {demands(trusting, ""), &fsm.UpstreamTLS{CA: trusting.CA, ServerName: "broker"}, "", []string{`maybe addresses: not for "broker"`}},
		"the CA is missing":             {demands(trusting, ""), &fsm.UpstreamTLS{CA: "file:/does/not/exist"}, "", []string{`wrong tls.ca: "file:/does/not/exist" cannot be read on this gateway`}},
		"not up yet":                    {refusing(), nil, "", []string{`maybe addresses: node "n" at 127.0.0.1:`}},
		"no MQTT":                       {closing(t, "HTTP/1.1 400 Bad Request\r\n\r\n"), nil, "", []string{"maybe addresses: does not answer in MQTT"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			spec := staticSpec(tc.address)
			spec.TLS, spec.ProxyProtocol = tc.tls, tc.header
			finds(t, patientChecker(loopback(t)).Check(t.Context(), spec), tc.want...)
		})
	}
}

func TestCheckURLs(t *testing.T) {
	t.Setenv("TURNOUT_TEST_KEY", "key:secret")
	up := node(t, "\x20\x02\x00\x00", nil)
	good := fake(t, reply(200, `[{"node":"emqx@a","node_status":"running"}]`))
	secure := fakeTLS(t, reply(200, `[]`))
	refused := fake(t, reply(401, `{"code":"BAD_API_KEY_OR_SECRET"}`))
	for name, tc := range map[string]struct {
		urls []string
		want []string
	}{
		"works":             {[]string{good}, nil},
		"401":               {[]string{refused}, []string{"wrong management_urls[0]: not accepted (401)"}},
		"401 at one of two": {[]string{refused, good}, []string{"maybe management_urls[0]: not accepted (401)"}},
		"no such path":      {[]string{fake(t, reply(404, ""))}, []string{"wrong management_urls[0]: 404"}},
		"server error":      {[]string{fake(t, reply(503, ""))}, []string{"maybe management_urls[0]: 5xx"}},
		"not up yet":        {[]string{"http://" + refusing()}, []string{"maybe management_urls[0]: connection refused"}},
		"http for https":    {[]string{strings.Replace(secure.URL, "https:", "http:", 1)}, []string{"wrong management_urls[0]: write https://"}},
		"https for http":    {[]string{strings.Replace(good, "http:", "https:", 1)}, []string{"wrong management_urls[0]: does not use TLS"}},
		"unknown authority": {[]string{secure.URL}, []string{"maybe management_urls[0]: unknown authority"}},
		"a gateway":         {[]string{fake(t, reply(404, `{"type":"urn:turnout:problem:not_found"}`))}, []string{"wrong management_urls[0]: admin API of a gateway"}},
	} {
		t.Run(name, func(t *testing.T) {
			spec := emqxSpec(tc.urls...)
			spec.Credential, spec.Addresses = "env:TURNOUT_TEST_KEY", map[fsm.NodeName]string{"emqx@a": up}
			finds(t, patientChecker(loopback(t)).Check(t.Context(), spec), tc.want...)
		})
	}
	spec := emqxSpec(good)
	spec.Credential = "env:TURNOUT_TEST_NO_KEY"
	finds(t, patientChecker(loopback(t)).Check(t.Context(), spec), `wrong credential: "env:TURNOUT_TEST_NO_KEY" is not set`)
}

// TestCheckKeepsToTheGuard checks a cluster on loopback, which is not allowed by default. Devices may use such nodes all the same.
func TestCheckKeepsToTheGuard(t *testing.T) {
	t.Parallel()
	g := newGuard(t)
	connected := make(chan []byte, 1)
	finds(t, patientChecker(g).Check(t.Context(), staticSpec(node(t, "\x20\x02\x00\x00", connected))), "maybe addresses: not tested, because upstream.allow")
	finds(t, patientChecker(g).Check(t.Context(), emqxSpec(fake(t, func(http.ResponseWriter, *http.Request) { t.Error("was asked") }))), "wrong management_urls[0]: upstream.allow")
	if len(connected) > 0 {
		t.Error("the node was connected to")
	}
}
