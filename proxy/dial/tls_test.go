package dial

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newAuthority(t *testing.T) *harness.Authority { return must(harness.NewAuthority(t.TempDir())) }

// tlsBroker answers each probe with a CONNACK of this code. Its certificate is for localhost and 127.0.0.1.
// sni holds the server name of the last handshake.
func tlsBroker(t *testing.T, ca *harness.Authority, code byte) (address string, sni *atomic.Value) {
	files, sni := must(ca.Issue(fmt.Sprint("broker-", code))), new(atomic.Value)
	pair := must(tls.LoadX509KeyPair(files.CertFile, files.KeyFile))
	ln := must(tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}}))
	var serving sync.WaitGroup
	t.Cleanup(func() { _ = ln.Close(); serving.Wait() })
	serving.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Read(make([]byte, 64))
			sni.Store(conn.(*tls.Conn).ConnectionState().ServerName)
			_, _ = conn.Write([]byte{0x20, 2, 0, code})
			_ = conn.Close()
		}
	})
	return ln.Addr().String(), sni
}

// TestAcceptsDevices follows the cluster's TLS settings and rejects "cannot serve". Discovery does neither.
func TestAcceptsDevices(t *testing.T) {
	ca, b := newAuthority(t), NewBrokers(nil, time.Now)
	defer b.Names.Close()
	for code, want := range map[byte]bool{0: true, 3: false, 5: true} {
		address, _ := tlsBroker(t, ca, code)
		cluster := &fsm.Cluster{ID: 1, Spec: fsm.ClusterSpec{TLS: &fsm.UpstreamTLS{CA: "file:" + ca.CAFile()}}}
		if got := b.AcceptsDevices(t.Context(), cluster, fsm.Node{Address: address}); got != want {
			t.Errorf("return code %d: %v", code, got)
		}
		cluster.Spec.TLS.CA = ""
		if b.AcceptsDevices(t.Context(), cluster, fsm.Node{Address: address}) {
			t.Errorf("return code %d: an untrusted certificate is accepted", code)
		}
	}
}

// TestBrokerTLS meets a broker with what specs say about it.
func TestBrokerTLS(t *testing.T) {
	ca, other := newAuthority(t), newAuthority(t)
	broker, sni := tlsBroker(t, ca, 0)
	caFile := "file:" + ca.CAFile()
	otherFile := "file:" + other.CAFile()
	t.Setenv("TURNOUT_TEST_CA", string(must(os.ReadFile(ca.CAFile()))))
	for i, tc := range []struct {
		spec    fsm.UpstreamTLS
		address string
		sni     string
		good    bool
	}{
		{fsm.UpstreamTLS{CA: caFile}, "localhost:8883", "localhost", true},
		{fsm.UpstreamTLS{CA: caFile}, "127.0.0.1:8883", "", true},
		{fsm.UpstreamTLS{CA: caFile}, "127.0.0.2:8883", "", false},
		{fsm.UpstreamTLS{CA: caFile}, "[::1]:8883", "", false},
		{fsm.UpstreamTLS{CA: caFile}, "elsewhere.example.com:8883", "elsewhere.example.com", false},
		{fsm.UpstreamTLS{CA: "env:TURNOUT_TEST_CA", ServerName: "localhost"}, "10.0.0.1:8883", "localhost", true},
		{fsm.UpstreamTLS{CA: otherFile}, "localhost:8883", "localhost", false},
		{fsm.UpstreamTLS{}, "localhost:8883", "localhost", false},
		{fsm.UpstreamTLS{Insecure: true}, "elsewhere.example.com:8883", "elsewhere.example.com", true},
	} {
		var b TLSCache
		c, err := b.Config(1, tc.spec, tc.address)
		if err != nil {
			t.Fatal(i, err)
		}
		_, _, err = Dialer(new(net.Dialer).DialContext).Probe(t.Context(), Target{Address: broker, TLS: c})
		if good := err == nil; good != tc.good || good && sni.Load() != tc.sni {
			t.Errorf("%d: asked for %q; %v", i, sni.Load(), err)
		}
	}
}

// TestBrokerTLSIsKept holds when configurations stay and when files are read again.
func TestBrokerTLSIsKept(t *testing.T) {
	ca, other := newAuthority(t), newAuthority(t)
	path := filepath.Join(t.TempDir(), "ca.pem")
	install := func(a *harness.Authority) {
		if err := os.WriteFile(path, must(os.ReadFile(a.CAFile())), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	install(ca)
	var b TLSCache
	spec := fsm.UpstreamTLS{CA: "file:" + path}
	config := func(spec fsm.UpstreamTLS, address string) *tls.Config {
		t.Helper()
		c, err := b.Config(7, spec, address)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	first := config(spec, "a:1")
	if config(spec, "a:2") != first || config(spec, "b:1") == first || config(spec, "b:1").ServerName != "b" {
		t.Error("configurations are not kept by host")
	}
	if c, err := b.Config(8, spec, "a:1"); err != nil || c == first {
		t.Error("two clusters share one")
	}
	install(other)
	if config(spec, "a:1") != first {
		t.Error("the file was read without a reason")
	}
	if err := b.Reload(7); err != nil {
		t.Fatal(err)
	}
	second := config(spec, "a:1")
	if !second.RootCAs.Equal(other.Pool()) {
		t.Error("the file was not read again")
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := b.Reload(7); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "cluster 7") {
		t.Errorf("a file that is gone: %v", err)
	}
	if config(spec, "a:1") != second {
		t.Error("a reload that failed changed something")
	}
	named := fsm.UpstreamTLS{CA: spec.CA, ServerName: "c"}
	if _, err := b.Config(7, named, "a:1"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("another spec: %v", err)
	}
	install(ca)
	if _, err := b.Config(7, named, "a:1"); err == nil {
		t.Error("files are read for each connection while they are bad")
	}
	b.mu.Lock()
	b.clusters[7].read = time.Now().Add(-caRetry)
	b.mu.Unlock()
	if c := config(named, "a:1"); c.ServerName != "c" {
		t.Errorf("asks for %q", c.ServerName)
	}
	b.Retain(func(id fsm.ClusterID) bool { return id == 8 })
	if len(b.clusters) != 1 {
		t.Errorf("%d clusters are kept", len(b.clusters))
	}
}

func TestBrokerTLSReferences(t *testing.T) {
	dir := t.TempDir()
	long := filepath.Join(dir, "long")
	if err := os.WriteFile(long, make([]byte, maxCABytes+1), 0o600); err != nil {
		t.Fatal(err)
	}
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, []byte("key:hunter2"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TURNOUT_TEST_SECRET", "hunter2")
	for _, ref := range []string{
		"file:/nonexistent", "file:/dev/zero", "file:" + dir, "file:" + long, "file:" + secret,
		"env:TURNOUT_TEST_UNSET", "env:TURNOUT_TEST_SECRET", "/etc/ca.pem",
	} {
		_, err := new(TLSCache).Config(1, fsm.UpstreamTLS{CA: ref}, "a:1")
		if err == nil || !strings.Contains(err.Error(), ref) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", ref, err)
		}
	}
	var b TLSCache
	if _, err := b.Config(1, fsm.UpstreamTLS{}, "no port"); err == nil {
		t.Error("an address without a port was taken")
	}
}
