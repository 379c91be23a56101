// Package stub has small servers that stand in for broker nodes and their APIs, and a network in memory for them. Only
// tests import it, and it does not import package testing.
package stub

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Test is the part of testing.TB that this package needs.
type Test interface {
	Helper()
	Fatal(args ...any)
	Cleanup(func())
}

// Serve passes one connection after the other to serve, which closes it. It returns the address, and closes the
// listener at the end of the test.
func Serve(t Test, l net.Listener, serve func(net.Conn)) string {
	done := make(chan struct{})
	t.Cleanup(func() { _ = l.Close(); <-done })
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			serve(conn)
		}
	}()
	return l.Addr().String()
}

// WriteAndClose serves a connection with a fixed text.
func WriteAndClose(text string) func(net.Conn) {
	return func(conn net.Conn) {
		_, _ = io.WriteString(conn, text)
		_ = conn.Close()
	}
}

// Demand puts the PROXY header and the TLS of a spec in front of serve.
func Demand(spec *fsm.ClusterSpec, config *tls.Config, serve func(net.Conn)) func(net.Conn) {
	return func(conn net.Conn) {
		if spec.ProxyProtocol != fsm.ProxyNone && !tookHeader(conn) {
			_ = conn.Close()
			return
		}
		if spec.TLS != nil {
			conn = tls.Server(conn, config)
		}
		serve(conn)
	}
}

// tookHeader reads a PROXY header and tells whether it names the ends of the connection.
func tookHeader(conn net.Conn) bool {
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	got := make([]byte, 28)
	_, err := io.ReadFull(conn, got)
	want := []byte("\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0C") // version 2, PROXY, TCP over IPv4, 12 bytes to come
	from, to := conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr)
	want = append(append(want, from.IP.To4()...), to.IP.To4()...)
	want = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(want, uint16(from.Port)), uint16(to.Port))
	return err == nil && bytes.Equal(got, want)
}

// Reply answers every request alike.
func Reply(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = w.Write([]byte(body))
	}
}

// ReadMetric returns the first value of a metric with a label, -1 when there is none.
func ReadMetric(t Test, reg *prometheus.Registry, name, label, value string) float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			for _, p := range m.GetLabel() {
				if f.GetName() == name && p.GetName() == label && p.GetValue() == value {
					return m.GetGauge().GetValue() + m.GetCounter().GetValue()
				}
			}
		}
	}
	return -1
}

// HasLabel reports whether any metric carries the label.
func HasLabel(t Test, reg *prometheus.Registry, label, value string) bool {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if ReadMetric(t, reg, f.GetName(), label, value) != -1 {
			return true
		}
	}
	return false
}
