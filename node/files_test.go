package node

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy"
)

func TestEnding(t *testing.T) {
	now := time.Date(2030, 5, 1, 0, 0, 0, 0, time.UTC)
	cert := func(from, until time.Duration) *x509.Certificate {
		return &x509.Certificate{NotBefore: now.Add(from), NotAfter: now.Add(until), Subject: pkix.Name{CommonName: "plant"}}
	}
	const day = 24 * time.Hour
	got := ending([]proxy.CertificateUse{
		{Use: "certificate of listener a", File: "/a.crt", Certificate: cert(-day, 14*day)},
		{Use: "certificate of listener b", File: "/b.crt", Certificate: cert(-day, 14*day-time.Second)},
		{Use: "authority for devices at listener b", File: "/ca.crt", Certificate: cert(-day, -time.Second)},
		{Use: "certificate of listener c", File: "/c.crt", Certificate: cert(day, 300*day)},
	}, now)
	want := []string{
		`authority for devices at listener b, /ca.crt ("CN=plant"): expired at 2030-04-30T23:59:59Z`,
		"certificate of listener b, /b.crt: expires at 2030-05-14T23:59:59Z",
		"certificate of listener c, /c.crt: not valid before 2030-05-02T00:00:00Z",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	var many []string
	for i := range maxNamed + 3 {
		many = append(many, fmt.Sprint(i))
	}
	if text := several(many); !strings.HasSuffix(text, "; 7; 3 more") {
		t.Errorf("many: %s", text)
	}
}

// TestAlarmsAboutFiles: the status of a gateway names the certificate of a listener that ends soon, and a new one that cannot be read.
func TestAlarmsAboutFiles(t *testing.T) {
	t.Parallel()
	s := &secret{dir: t.TempDir()}
	cert, key := selfSigned(t, "soon") // ends in an hour
	s.write(t, map[string][]byte{"tls.crt": cert, "tls.key": key})
	c := testConfig(t)
	c.Listeners[0].TLS = &proxy.TLSConfig{CertFile: s.path("tls.crt"), KeyFile: s.path("tls.key")}
	n := newNode(t, c)
	n.look = 10 * time.Millisecond
	if err := n.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer closeNode(t, n)
	text := func(name string) string {
		alarms := n.peer.Status().Alarms
		if i := slices.IndexFunc(alarms, func(a peer.Alarm) bool { return a.Name == name }); i >= 0 {
			return alarms[i].Text
		}
		return ""
	}
	soon(t, "the alarm about the certificate", func() bool {
		return strings.Contains(text("tls_certificate_expiry"), "certificate of listener mqtt, "+s.path("tls.crt")+": expires at ")
	})
	if err := os.WriteFile(s.path("tls.crt"), []byte("nonsense"), 0o600); err != nil {
		t.Fatal(err)
	}
	soon(t, "the alarm about the file", func() bool { return strings.Contains(text("file_reload"), s.path("tls.crt")) })
	if err := os.WriteFile(s.path("tls.crt"), cert, 0o600); err != nil {
		t.Fatal(err)
	}
	soon(t, "the end of the alarm", func() bool { return text("file_reload") == "" })
}

func TestDamagedManagementCAIsReported(t *testing.T) {
	t.Parallel()
	s := &secret{dir: t.TempDir()}
	ca, _ := selfSigned(t, "brokers")
	s.write(t, map[string][]byte{"ca.crt": ca})
	n := newNode(t, testConfig(t))
	n.look = time.Hour // the test looks itself
	if err := n.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer closeNode(t, n)
	spec := fsm.DefaultSpec()
	spec.Driver = fsm.DriverEMQX
	spec.ManagementURLs, spec.ManagementCA = []string{"https://" + n.Addresses().API}, "file:"+s.path("ca.crt")
	soon(t, "the cluster", func() bool {
		_, _ = n.peer.Propose(t.Context(), &fsm.PutCluster{Name: "west", Spec: spec})
		return n.tables.Topology().Cluster("west") != nil
	})
	for i, text := range [][]byte{ca, slices.Concat(ca, ca[:100]), ca} {
		s.write(t, map[string][]byte{"ca.crt": text})
		n.files.Look()
		n.files.Look()
		if got := several(n.files.Failures()); strings.Contains(got, "cut short") != (i == 1) {
			t.Errorf("file %d: failures %q", i, got)
		}
	}
}
