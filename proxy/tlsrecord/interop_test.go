//go:build integration

package tlsrecord

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// program is a peer with another TLS library. It sends its input and prints what it receives, or it echoes.
type program struct {
	command                string
	server, echoes         bool
	keyUpdate, renegotiate string // lines of input
}

func TestOpenSSLAndGnuTLS(t *testing.T) {
	const openssl = " -cert pair.pem -record_padding 256 OPENSSL"
	const gnutls = " --x509certfile pair.pem --x509keyfile pair.pem -p PORT --priority GNUTLS"
	for name, p := range map[string]program{
		"s_client": { // P-384 first causes a HelloRetryRequest
			command: "openssl s_client -connect 127.0.0.1:PORT -groups P-384:P-256" + openssl, keyUpdate: "K", renegotiate: "R",
		},
		"s_server": { // tickets with a client certificate span records of this size
			command: "openssl s_server -accept 127.0.0.1:PORT -verify 1 -max_send_frag 512" + openssl,
			server:  true, keyUpdate: "K", renegotiate: "r",
		},
		"gnutls-cli": {
			command:   "gnutls-cli --insecure --inline-commands --logfile log" + gnutls + " 127.0.0.1",
			keyUpdate: "^rekey^", renegotiate: "^renegotiate^",
		},
		"gnutls-serv": {command: "gnutls-serv --echo" + gnutls, server: true, echoes: true},
	} {
		for s, names := range map[suite][2]string{
			{aes128GCM, true}:  {"-tls1_3 -ciphersuites TLS_AES_128_GCM_SHA256", "1.3:+AES-128-GCM"},
			{aes256GCM, true}:  {"-tls1_3 -ciphersuites TLS_AES_256_GCM_SHA384", "1.3:+AES-256-GCM"},
			{chaCha20, true}:   {"-tls1_3 -ciphersuites TLS_CHACHA20_POLY1305_SHA256", "1.3:+CHACHA20-POLY1305"},
			{aes128GCM, false}: {"-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256", "1.2:+AES-128-GCM"},
			{aes256GCM, false}: {"-tls1_2 -cipher ECDHE-ECDSA-AES256-GCM-SHA384", "1.2:+AES-256-GCM"},
			{chaCha20, false}:  {"-tls1_2 -cipher ECDHE-ECDSA-CHACHA20-POLY1305", "1.2:+CHACHA20-POLY1305"},
		} {
			t.Run(name+"/"+names[1], func(t *testing.T) {
				p := p
				p.command = strings.NewReplacer("OPENSSL", names[0], "GNUTLS", "NORMAL:-CIPHER-ALL:-VERS-ALL:+VERS-TLS"+names[1]).
					Replace(p.command)
				talk := startProgram(t, p)
				if talk.conn.suite != s {
					t.Fatalf("agreed on %v", talk.conn.suite)
				}
				for _, size := range []int{1, 100, 5000, 15_000, 300} {
					talk.exchangeLine(size)
					if s.tls13 && !p.echoes {
						talk.updateKeys()
					}
				}
				talk.exchangeLine(2)
				talk.finish()
			})
		}
	}
}

// conversation is a connection to a program. It is handed over after each read, mostly within a record.
type conversation struct {
	program
	t      *testing.T
	conn   *Conn
	stdin  io.Writer
	output string // a file
}

func startProgram(t *testing.T, p program) *conversation {
	dir, pair := t.TempDir(), certificates()[0]
	must(0, os.WriteFile(filepath.Join(dir, "pair.pem"), append(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(pair.PrivateKey))})...), 0o600))
	// Not harness.FreePorts: a dependency of that package panics in the FIPS-only mode that another test runs in.
	ln := must(net.Listen("tcp", "127.0.0.1:0")).(*net.TCPListener)
	port, deadline := fmt.Sprint(ln.Addr().(*net.TCPAddr).Port), time.Now().Add(time.Minute)
	connect := func() (net.Conn, error) { return net.Dial("tcp", "127.0.0.1:"+port) }
	if p.server {
		_ = ln.Close() // the program takes the port
	} else {
		defer ln.Close()
		_ = ln.SetDeadline(deadline)
		connect = ln.Accept
	}
	words := strings.Fields(strings.ReplaceAll(p.command, "PORT", port))
	child := exec.CommandContext(t.Context(), words[0], words[1:]...)
	c := &conversation{program: p, t: t, stdin: must(child.StdinPipe()), output: filepath.Join(dir, "output")}
	output := must(os.Create(c.output))
	defer output.Close()
	child.Dir, child.Stdout, child.Stderr = dir, output, t.Output()
	must(0, child.Start())
	t.Cleanup(func() { _ = child.Wait() })

	var socket net.Conn
	await.True(t, "a connection", func() bool { socket, _ = connect(); return socket != nil })
	t.Cleanup(func() { _ = socket.Close() })
	_ = socket.SetDeadline(deadline)
	config := variant{}.newConfig()
	config.ClientAuth, config.ClientSessionCache = tls.RequireAnyClientCert, tls.NewLRUClientSessionCache(1)
	r, err := Handshake(socket, config, !p.server, &Cache{})
	if r.Conn == nil {
		t.Fatalf("handshake: %v, obstacle %q", err, r.Obstacle)
	}
	c.conn, r.Conn.transport = r.Conn, &stutterer{ReadWriter: socket, random: rand.New(rand.NewPCG(28, 3))}
	return c
}

// stutterer reads a few bytes, and fails each second read with errPause.
type stutterer struct {
	io.ReadWriter
	random *rand.Rand
	pause  bool
}

var errPause = errors.New("pause")

func (s *stutterer) Read(p []byte) (int, error) {
	if s.pause = !s.pause; s.pause {
		return 0, errPause
	}
	return s.ReadWriter.Read(p[:min(len(p), 1<<s.random.IntN(10))])
}

func (c *conversation) readUntil(done func(got []byte) bool) (got []byte, err error) {
	for buffer := make([]byte, 700); !done(got); c.conn = move(c.t, c.conn) {
		n, err := c.conn.Read(buffer)
		if got = append(got, buffer[:n]...); err != nil && err != errPause {
			return got, err
		}
	}
	return got, nil
}

func (c *conversation) exchangeLine(size int) {
	line := []byte("<" + strings.Repeat("7", size) + ">\n")
	must(c.conn.Write(line))
	if !c.echoes {
		await.True(c.t, "the program to print the line", func() bool { return bytes.Contains(must(os.ReadFile(c.output)), line) })
		must(c.stdin.Write(line))
	}
	if got, err := c.readUntil(func(got []byte) bool { return len(got) >= len(line) }); !bytes.Equal(got, line) {
		c.t.Fatalf("got %d bytes of %d: %v", len(got), len(line), err)
	}
}

func (c *conversation) updateKeys() {
	old := c.conn.out.key
	fmt.Fprintln(c.stdin, c.keyUpdate)
	if _, err := c.readUntil(func([]byte) bool { return c.conn.out.key != old }); err != nil {
		c.t.Fatalf("KeyUpdate: %v", err)
	}
}

// finish ends the connection by a refused renegotiation if the program can ask for one, else by close_notify.
func (c *conversation) finish() {
	want := io.EOF
	if c.conn.suite.tls13 || c.echoes {
		must(0, c.conn.CloseWrite())
	} else {
		want = alertNoRenegotiation
		fmt.Fprintln(c.stdin, c.renegotiate)
	}
	if _, err := c.readUntil(func([]byte) bool { return false }); !errors.Is(err, want) {
		c.t.Errorf("ended with %v, want %v", err, want)
	}
}
