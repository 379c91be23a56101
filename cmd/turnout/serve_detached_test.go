package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// site is a broker, and the gateways that a test starts before it.
type site struct {
	t      *testing.T
	broker string
	config string
}

const siteConfig = "peer: {gossip_address: '127.0.0.1:0'}\nupstream: {allow: [127.0.0.0/8]}\n"

// siteGateway is a running gateway that need not be ready.
type siteGateway struct {
	quickGateway
	devices string
}

func newSite(t *testing.T) site {
	t.Parallel()
	broker, err := harness.NewBroker(harness.BrokerOptions{Name: "broker"})
	if err == nil {
		err = broker.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { broker.Close() })
	return site{t, broker.Address(), writeFile(t, "gw.yaml", siteConfig)}
}

func (s site) start(dir string, args ...string) *siteGateway {
	s.t.Helper()
	// Tests stop a gateway and start another at its peer address. With port 0, a third one could get that port meanwhile.
	ports, err := harness.FreePorts(1)
	if err != nil {
		s.t.Fatal(err)
	}
	peer := "127.0.0.1:" + strconv.Itoa(ports[0])
	args = quickArgs(dir, append([]string{"--broker", s.broker, "--config", s.config, "--peer", peer}, args...)...)
	g := &siteGateway{quickGateway: quickGateway{t: s.t, server: startServe(s.t, args...)}}
	await.True(s.t, "the gateway starts or ends", func() bool { return len(g.stdout.out)+len(g.done) > 0 })
	for len(g.done) > 0 && len(g.stderr.out) > 0 {
		s.t.Log(<-g.stderr.out)
	}
	if len(g.done) > 0 {
		s.t.Fatal("the gateway did not start")
	}
	line := g.next(s.t, g.stdout, `.* api=.*`)[0]
	for field := range strings.FieldsSeq(line) {
		switch key, value, _ := strings.Cut(field, "="); key {
		case "api":
			g.url = "http://" + value
		case "peer":
			g.peer = value
		case "mqtt":
			g.devices = value
		}
	}
	return g
}

func (g *siteGateway) invite() string { return writeFile(g.t, "invite", g.run("gateway", "invite")) }

func (g *siteGateway) connect() (*harness.Device, error) {
	ctx, cancel := context.WithTimeout(g.t.Context(), waitLimit)
	defer cancel()
	return harness.ConnectDevice(ctx, harness.DeviceOptions{Address: g.devices, ClientID: "meter", CleanStart: true})
}

// awaitServing returns a device that is connected through the gateway.
func (g *siteGateway) awaitServing() (device *harness.Device) {
	g.t.Helper()
	g.next(g.t, g.stdout, `console at`)
	await.True(g.t, "a device connects", func() bool {
		device, _ = g.connect()
		return device != nil
	})
	g.t.Cleanup(device.Kill)
	return device
}

// wantDetached waits for the alarm with this text, and for a route that only the detachment can refuse.
func (g *siteGateway) wantDetached(text string) {
	g.t.Helper()
	await.True(g.t, "the status names the way out", func() bool {
		out := run(g.t, nil, "", "status", "--url", g.url).stdout
		nodes := run(g.t, nil, "", "cluster", "show", "default", "--url", g.url).stdout
		return strings.Contains(out, "detached") && strings.Contains(out, text) && strings.Contains(nodes, "127.0.0.1:")
	})
	if device, err := g.connect(); err == nil {
		device.Kill()
		g.t.Error("a detached gateway serves a device")
	}
}

func copyDirectory(t *testing.T, dir string) string {
	var clone string
	await.True(t, "a copy during which the gateway renames no file", func() bool {
		clone = t.TempDir()
		err := os.CopyFS(clone, os.DirFS(dir))
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		return err == nil
	})
	keys, _ := filepath.Glob(filepath.Join(clone, "tls", "*"))
	for _, key := range keys {
		if err := os.Chmod(key, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return clone
}

func TestGatewayWithLostDiskRefusesDevices(t *testing.T) {
	s := newSite(t)
	first := s.start(t.TempDir(), "--auto-tls")
	first.awaitServing()
	used := first.invite()
	second := s.start(t.TempDir(), "--invite-file", used)
	second.awaitServing()
	second.stop()

	wantRefusedStart(t, "already used", nil, t.TempDir(), "--invite-file", used, "--peer", second.peer)
	stranger := s.start(t.TempDir(), "--peer", second.peer)
	stranger.wantDetached("an existing installation expects")
	stranger.stop()
	second = s.start(t.TempDir(), "--invite-file", first.invite(), "--peer", second.peer)
	defer second.stop()
	second.awaitServing()

	first.stop()
	dir := t.TempDir()
	stranger = s.start(dir, "--auto-tls", "--peer", first.peer)
	stranger.wantDetached("an existing installation expects")
	if r := run(t, nil, "", "gateway", "invite", "--url", stranger.url); !strings.Contains(r.stderr, "is detached") {
		t.Errorf("a detached gateway answers a request for an invite with %q", r.stderr)
	}
	stranger.stop()
	stranger = s.start(dir) // nobody dials this address
	defer stranger.stop()
	stranger.wantDetached("separate-cluster")
	if err := os.WriteFile(filepath.Join(dir, "separate-cluster"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	stranger.awaitServing()
}

func TestDetachedGatewayClosesSessions(t *testing.T) {
	s := newSite(t)
	dir := t.TempDir()
	first := s.start(dir, "--auto-tls")
	first.awaitServing()
	second := s.start(t.TempDir(), "--invite-file", first.invite())
	second.awaitServing()
	second.stop()
	first.stop()
	stranger := s.start(t.TempDir(), "--auto-tls", "--peer", second.peer)
	defer stranger.stop()
	device := stranger.awaitServing()
	defer s.start(dir, "--peer", first.peer).stop()
	await.True(t, "the session ends", func() bool {
		select {
		case <-device.Done():
			return true
		default:
			return false
		}
	})
}

func TestLeftoversOfAClusterStopDevices(t *testing.T) {
	s := newSite(t)
	dir, backups := t.TempDir(), t.TempDir()
	config := writeFile(t, "gw.yaml", siteConfig+"backup: {dir: "+backups+"}\n")
	g := s.start(dir, "--auto-tls", "--config", config)
	g.awaitServing()
	g.invite()
	var files []string
	await.True(t, "a backup is written", func() bool {
		files, _ = filepath.Glob(filepath.Join(backups, "turnout*"))
		return len(files) > 0
	})
	g.stop()

	err := errors.Join(os.RemoveAll(filepath.Join(dir, "raft")), os.Remove(filepath.Join(dir, "cluster-id")),
		os.Remove(filepath.Join(dir, "brokers")))
	if err != nil {
		t.Fatal(err)
	}
	g = s.start(dir)
	g.wantDetached("has issued invites")
	g.stop()

	g = s.start(t.TempDir(), "--config", config)
	defer g.stop()
	g.wantDetached("holds backups")
	g.run("snapshot", "restore", files[0], "--force-other-cluster", "--yes")
	g.next(t, g.stdout, `console at`)
}

func TestCloneWithInviteDoesNotStart(t *testing.T) {
	s := newSite(t)
	firstDir, dir := t.TempDir(), t.TempDir()
	first := s.start(firstDir, "--auto-tls")
	defer first.stop()
	first.awaitServing()
	own, other := first.invite(), first.invite()
	second := s.start(dir, "--invite-file", own)
	second.awaitServing()
	second.stop()

	const refusal = "did not join with this invite"
	wantRefusedStart(t, refusal, nil, copyDirectory(t, firstDir), "--invite-file", other)
	for _, release := range []string{"this", "earlier"} {
		if release == "earlier" {
			if err := os.Remove(filepath.Join(dir, "tls", "invite.sha256")); err != nil {
				t.Fatal(err)
			}
		}
		wantRefusedStart(t, refusal, nil, copyDirectory(t, dir), "--invite-file", other)
		second = s.start(dir, "--invite-file", own, "--peer", second.peer)
		second.awaitServing()
		second.stop()
	}
	third := s.start(t.TempDir(), "--invite-file", other) // the refusals have not used it up
	defer third.stop()
	third.awaitServing()
}

func TestOriginalThatStartsAfterItsCloneRefusesDevices(t *testing.T) {
	s := newSite(t)
	first, dir := s.start(t.TempDir(), "--auto-tls"), t.TempDir()
	defer first.stop()
	first.awaitServing()
	original := s.start(dir, "--invite-file", first.invite())
	original.awaitServing()
	original.stop()
	clone := s.start(copyDirectory(t, dir))
	defer clone.stop()
	clone.awaitServing()
	await.True(t, "the clone has the place", func() bool { return strings.Contains(first.run("gateway", "list"), clone.peer) })
	original = s.start(dir, "--peer", original.peer)
	defer original.stop()
	original.wantDetached("was copied")
}

func TestCloneRefusesDevices(t *testing.T) {
	s := newSite(t)
	firstDir, dir := t.TempDir(), t.TempDir()
	first := s.start(firstDir, "--auto-tls")
	defer first.stop()
	first.awaitServing()
	second := s.start(dir, "--invite-file", first.invite())
	defer second.stop()
	second.awaitServing()
	for _, original := range []string{dir, firstDir} { // a follower and the leader
		clone := s.start(copyDirectory(t, original))
		clone.wantDetached("was copied")
		clone.stop()
	}
}
