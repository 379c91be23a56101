package main

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"slices"
	"sync"
	"time"
)

// bareTLS is the column of a handshake without a proxy around it.
const bareTLS = "crypto/tls"

// measureBareHandshake returns the microseconds that the server's side of a handshake takes in crypto/tls, with its
// client in memory. All cores work, as under load. The median leaves out garbage collection.
func measureBareHandshake(w *world, resumed bool) (float64, error) {
	pair, err := tls.LoadX509KeyPair(w.certificate.CertFile, w.certificate.KeyFile)
	if err != nil {
		return 0, fmt.Errorf("load certificate: %w", err)
	}
	curves := []tls.CurveID{tls.X25519}
	server := &tls.Config{Certificates: []tls.Certificate{pair}, CurvePreferences: curves, SessionTicketsDisabled: !resumed}
	samples, errs := make([][]float64, w.threads), make([]error, w.threads)
	end := time.Now().Add(w.plan.window / 4)
	var workers sync.WaitGroup
	for i := range w.threads {
		workers.Go(func() {
			client := &tls.Config{InsecureSkipVerify: true, ServerName: "localhost", CurvePreferences: curves}
			if resumed {
				client.ClientSessionCache = tls.NewLRUClientSessionCache(1)
			}
			_, errs[i] = timeHandshake(server, client, false) // fetches the first ticket
			for errs[i] == nil && (len(samples[i]) == 0 || time.Now().Before(end)) {
				var took time.Duration
				took, errs[i] = timeHandshake(server, client, resumed)
				samples[i] = append(samples[i], took.Seconds()*1e6)
			}
		})
	}
	workers.Wait()
	return median(slices.Concat(samples...)), errors.Join(errs...)
}

// timeHandshake runs the client as a coroutine of the server, and takes the client's time off.
func timeHandshake(server, client *tls.Config, resumed bool) (time.Duration, error) {
	var toServer, toClient bytes.Buffer
	runClient, stop := iter.Pull(func(yield func(struct{}) bool) {
		conn := &memoryConn{in: &toClient, out: &toServer, wait: func() bool { return yield(struct{}{}) }}
		_, _ = tls.Client(conn, client).Read(make([]byte, 1)) // takes the ticket; the server reports a failure
	})
	defer stop()
	var clientTime time.Duration
	conn := tls.Server(&memoryConn{in: &toServer, out: &toClient, wait: func() bool {
		began := time.Now()
		_, running := runClient()
		clientTime += time.Since(began)
		return running
	}}, server)
	began := time.Now()
	err := conn.Handshake()
	took := time.Since(began) - clientTime
	if err == nil && conn.ConnectionState().DidResume != resumed {
		err = errors.New("the bare handshake did not resume")
	}
	return took, err
}

// memoryConn has the two methods of a connection that a handshake uses.
type memoryConn struct {
	net.Conn
	in, out *bytes.Buffer
	wait    func() bool // lets the other side run; false: it has ended
}

func (c *memoryConn) Write(p []byte) (int, error) { return c.out.Write(p) }

func (c *memoryConn) Read(p []byte) (int, error) {
	if c.in.Len() == 0 && !c.wait() {
		return 0, io.EOF
	}
	return c.in.Read(p)
}

// writeFloors prints what a TLS connect would cost if TLS added nothing but the library's computation.
func (r *report) writeFloors(out io.Writer) {
	var lines [][]string
	plain := r.values[rowKey{rowConnectCPU, turnoutStarter.name}]
	for _, row := range []*row{rowHandshakeCPU, rowResumedCPU} {
		bare, base := r.values[rowKey{row, bareTLS}], r.values[rowKey{row, haproxyStarter.name}]
		if len(bare) == 0 {
			continue
		}
		var sum []float64
		if len(plain) > 0 {
			sum = []float64{median(bare) + median(plain)}
		}
		lines = append(lines, []string{row.name, row.cell(bare), row.cell(plain), row.cell(sum), formatRatio(sum, base)})
	}
	if lines != nil {
		table(out, []string{"floor of", "crypto/tls in memory", "plain connect through Turnout", "sum", "ratio to HAProxy"}, lines)
	}
}
