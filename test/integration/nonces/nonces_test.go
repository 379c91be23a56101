//go:build integration && linux

// Package nonces breaks the upgrade of a real gateway at each message that moves TLS sessions, and checks that no nonce
// repeats. Devices and broker use crypto/tls, which opens a record only with the next sequence number. So the nonces
// were all different if it accepts every byte up to the end of the TCP stream.
package nonces

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

const sessions = 8

func TestBrokenUpgradesRepeatNoNonce(t *testing.T) {
	for _, step := range []struct {
		request   string
		delivered bool
		owner     string // of the sessions
	}{
		{"batch", false, "old"}, {"batch", true, "old"}, {"go", false, ""},
		{"go", true, "new"}, {"commit", false, "new"}, {"commit", true, "new"},
	} {
		for _, victim := range []string{"old", "new", "nobody"} {
			f := fault{step.request, step.delivered, victim}
			t.Run(fmt.Sprintf("%s,delivered=%v,killed=%s", f.Request, f.Delivered, victim), func(t *testing.T) {
				t.Parallel()
				w := startWorld(t)
				w.breakUpgrade(f)
				want := 2 * sessions
				if step.owner == "" || step.owner == victim {
					want = 0
				}
				if got := w.countLivePeers(); got != want {
					t.Errorf("%d connections go on, want %d", got, want)
				}
				_ = syscall.Kill(-w.pid, syscall.SIGTERM) // each process now sends what it still can
				for _, p := range w.peers {
					if await.True(t, "the end of a connection", p.ended.Load); p.err != nil {
						t.Error(p.err)
					}
				}
				w.expectNoSecrets()
			})
		}
	}
}

// world is one gateway with busy sessions that have TLS on both sides.
type world struct {
	t           *testing.T
	dir, binary string
	pid         int // of the first process, and of the group
	peers       []*peer
	secrets     sync.Map
}

const configTemplate = `name: gw
data_dir: data
listeners: [{name: mqtts, address: "127.0.0.1:%d", tls: {cert_file: %q, key_file: %q, hand_over: true}}]
api: {address: "127.0.0.1:%d"}
peer: {address: "127.0.0.1:%d", gossip_address: "127.0.0.1:%d", expect: 1}
upstream: {allow: [127.0.0.0/8]}
bootstrap: {unknown: {policy: weighted}}
upgrade: {keep_pid: false, timeout: 1m}
log: {level: debug}
`

func startWorld(t *testing.T) *world {
	w := &world{t: t, dir: t.TempDir(), binary: must(filepath.Abs(cmp.Or(os.Getenv("TEST_TURNOUT_BINARY"), "../../../bin/turnout")))}
	cert, ports := must(must(harness.NewAuthority(w.dir)).Issue("server")), must(harness.FreePorts(4))
	w.startGateway(fmt.Sprintf(configTemplate, ports[0], cert.CertFile, cert.KeyFile, ports[1], ports[2], ports[3]))
	pair, made := must(tls.LoadX509KeyPair(cert.CertFile, cert.KeyFile)), atomic.Uint32{}
	newConfig := func() *tls.Config {
		return &tls.Config{
			Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true, KeyLogWriter: w,
			MaxVersion: tls.VersionTLS12 + uint16(made.Add(1)/2%2),
		}
	}
	broker, accepted := must(net.Listen("tcp", "127.0.0.1:0")), make(chan *peer, 10*sessions)
	t.Cleanup(func() { _ = broker.Close() })
	go serveBroker(broker, newConfig, accepted)

	api := must(client.New(client.Options{URL: fmt.Sprint("http://127.0.0.1:", ports[1])}))
	defer api.Close()
	await.Nil(t, "the cluster", func() error {
		_, err := api.PutCluster(t.Context(), "west", client.ClusterSpec{
			Driver: "static", Addresses: map[string]string{"n": broker.Addr().String()},
			TLS: &client.UpstreamTLS{Insecure: true, HandOver: true},
		}, client.WriteOptions{})
		return err
	})
	for i := range sessions {
		await.Nil(t, "a session", func() error {
			p := newPeer(must(net.Dial("tcp", fmt.Sprint("127.0.0.1:", ports[0]))), tls.Client, newConfig())
			fmt.Fprint(p.tls, connect, i)
			if !p.expectBytes(connack, 0) {
				return errors.New("refused")
			}
			w.peers = append(w.peers, p, <-accepted)
			return nil
		})
	}
	for _, p := range w.peers {
		go p.exchangePackets()
	}
	return w
}

func (w *world) startGateway(config string) {
	program, log := filepath.Join(w.dir, "turnout"), must(os.Create(filepath.Join(w.dir, "log")))
	defer log.Close()
	check(os.WriteFile(program+".yaml", []byte(config), 0o600))
	check(os.Symlink(w.binary, program))
	cmd := exec.Command(program, "serve", "--config", program+".yaml")
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = w.dir, log, log, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // one loop, so that all sessions are in one batch
	check(cmd.Start())
	w.pid = cmd.Process.Pid
	w.t.Cleanup(func() {
		_ = syscall.Kill(-w.pid, syscall.SIGKILL)
		if _ = cmd.Wait(); w.t.Failed() {
			w.t.Logf("%s", must(os.ReadFile(log.Name())))
		}
		await.Nil(w.t, "the successor to stop writing", func() error { return os.RemoveAll(w.dir) })
	})
}

func (w *world) breakUpgrade(f fault) {
	program := filepath.Join(w.dir, "turnout")
	check(os.WriteFile(filepath.Join(w.dir, faultFile), must(json.Marshal(plan{f, w.binary})), 0o600))
	check(os.Remove(program))
	check(os.Symlink(must(os.Executable()), program))
	check(syscall.Kill(w.pid, syscall.SIGUSR2))
	await.True(w.t, "the fault", func() bool {
		_, err := os.Stat(filepath.Join(w.dir, faultFile))
		return err != nil
	})
}

// countLivePeers waits until each connection has ended, or has got a packet that was sent from now on.
func (w *world) countLivePeers() (live int) {
	for _, p := range w.peers {
		p.marks.Store(true)
	}
	for _, p := range w.peers {
		if await.True(w.t, "a packet or the end", func() bool { return p.ended.Load() || p.gotMark.Load() }); p.gotMark.Load() {
			live++
		}
	}
	return live
}

// Write is the key log of devices and broker.
func (w *world) Write(line []byte) (int, error) {
	w.secrets.Store(strings.Fields(string(line))[2], nil)
	return len(line), nil
}

// expectNoSecrets searches the gateway's log and its data directory.
func (w *world) expectNoSecrets() {
	var all []byte
	_ = filepath.WalkDir(w.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() && entry.Name() != "ballast" { // which is 64 MiB of reserved space
			content, _ := os.ReadFile(path) // a process that stops may remove it
			all = append(all, content...)
		}
		return nil
	})
	for text := range w.secrets.Range {
		secret := must(hex.DecodeString(text.(string)))
		forms := []string{string(secret), text.(string), strings.Trim(fmt.Sprint(secret), "[]")}
		for shift := range 3 {
			forms = append(forms, base64.StdEncoding.EncodeToString(secret[shift:shift+24]))
		}
		for _, form := range forms {
			if bytes.Contains(all, []byte(form)) {
				w.t.Errorf("a secret is on disk as %q", form)
			}
		}
	}
}

// Packets of MQTT 3.1.1. The first and the last lack one byte.
const (
	connect = "\x10\x0e\x00\x04MQTT\x04\x02\x00\x00\x00\x02d"
	connack = "\x20\x02\x00\x00"
	publish = "\x30\x04\x00\x01t"
)

func serveBroker(ln net.Listener, newConfig func() *tls.Config, accepted chan<- *peer) {
	for {
		socket, err := ln.Accept()
		if err != nil {
			return
		}
		go func() {
			if p := newPeer(socket, tls.Server, newConfig()); p.expectBytes(connect, 1) { // otherwise a probe
				fmt.Fprint(p.tls, connack)
				accepted <- p
			}
		}()
	}
}

// peer is a device, or the broker's end of a session.
type peer struct {
	net.Conn
	input                 io.Reader // one byte at a time, so that crypto/tls hides nothing behind close_notify
	tls                   *tls.Conn
	marks, gotMark, ended atomic.Bool
	err                   error // valid after ended
}

func newPeer(socket net.Conn, role func(net.Conn, *tls.Config) *tls.Conn, config *tls.Config) *peer {
	p := &peer{Conn: socket, input: iotest.OneByteReader(bufio.NewReader(socket))}
	p.tls = role(p, config)
	return p
}

func (p *peer) Read(b []byte) (int, error) { return p.input.Read(b) }

// expectBytes reads want and more bytes, or closes the connection.
func (p *peer) expectBytes(want string, more int) bool {
	got := make([]byte, len(want)+more)
	if _, err := io.ReadFull(p.tls, got); err != nil || !bytes.HasPrefix(got, []byte(want)) {
		_ = p.Close()
		return false
	}
	return true
}

func (p *peer) exchangePackets() {
	defer p.Close()
	defer p.ended.Store(true)
	go func() {
		for ; !p.ended.Load(); time.Sleep(5 * time.Millisecond) {
			fmt.Fprint(p.tls, publish+map[bool]string{false: "-", true: "!"}[p.marks.Load()])
		}
	}()
	var err error
	for b := make([]byte, 1); err == nil; {
		if _, err = p.tls.Read(b); b[0] == '!' {
			p.gotMark.Store(true)
		}
	}
	if err != io.EOF && err != io.ErrUnexpectedEOF && !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
		p.err = err
	} else if rest, _ := io.ReadAll(p.input); len(rest) > 0 {
		p.err = fmt.Errorf("%d bytes follow close_notify", len(rest))
	}
}
