package main

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/node/invite"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// quickGateway is a ready `turnout serve` without a configuration file.
type quickGateway struct {
	*server
	t    *testing.T
	url  string
	peer string
}

func quickArgs(dir string, more ...string) []string {
	const free = "127.0.0.1:0"
	return append([]string{"--data-dir", dir, "--listen", free, "--api", free, "--peer", free}, more...)
}

func startQuick(t *testing.T, dir string, args ...string) *quickGateway {
	t.Helper()
	g := &quickGateway{server: startServe(t, quickArgs(dir, args...)...), t: t}
	g.peer = g.next(t, g.stdout, ` peer=(\S+)`)[1]
	g.url = g.next(t, g.stdout, `console at (\S+)/ `)[1]
	return g
}

func (g *quickGateway) stop() {
	g.signals <- syscall.SIGTERM
	g.wait(g.t)
}

func (g *quickGateway) run(args ...string) string {
	g.t.Helper()
	r := run(g.t, []string{"TURNOUT_URL=" + g.url}, "", args...)
	if r.code != exitOK {
		g.t.Fatalf("%v: %+v", args, r)
	}
	return r.stdout
}

func wantRefusedStart(t *testing.T, want string, environ []string, dir string, args ...string) {
	t.Helper()
	r := run(t, environ, "", append([]string{"serve"}, quickArgs(dir, args...)...)...)
	if r.code == exitOK || !strings.Contains(r.stderr, want) || strings.Contains(r.stderr, "s3cret") {
		t.Errorf("%q %q: %+v, want %q", environ, args, r, want)
	}
}

func TestParseBrokers(t *testing.T) {
	got, err := parseBrokers([]string{" B.example ", "MQTT://b.example:1883/", "tcp://[::1]:1884", ":1885"})
	if want := []string{"127.0.0.1:1885", "[::1]:1884", "b.example:1883"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestRefusedQuickStarts(t *testing.T) {
	for _, c := range []struct{ environ, args, want string }{
		{"", "--broker u:s3cret@localhost", "no user or password"},
		{"", "--broker mqtts://localhost", "cluster add"},
		{"", "--broker ::1", "brackets"},
		{"", "--broker localhost:70000", "1 to 65535"},
		{"", "--broker localhost --listen :1883", "another port with --listen"},
		{"", "--carry-sessions", "need --broker"},
		{"", "--broker localhost --carry-sessions=false", "cluster set default"},
		{"", "--broker localhost --channel-credential u:s3cret", "env:NAME or file:/path"},
		{"", "--share a#", "share[0]: + must be a whole level"},
		{"", "--listen-applications :1885", "name its users with --application-user"},
		{"", "--listen-applications 1885", "--listen-applications must be HOST:PORT"},
		{"", "--listen-applications=", "--listen-applications must be HOST:PORT"},
		{"", "--application-user backend", "needs --listen-applications"},
		{"", "--listen-applications :1885 --application-user=", "--application-user must not be empty"},
		{"", "--listen :1885 --listen-applications 127.0.0.1:1885", "--listen-applications needs a port of its own"},
		{"", "--broker localhost --listen-applications 127.0.0.1:1883", "another port with --listen-applications"},
		{"", "--auto-tls --join 127.0.0.1:1", "needs an invite"},
		{"", "--auto-tls --name gw_1", "such as gw-1"},
		{"", "--invite-file missing", "no such file"},
		{"TURNOUT_INVITE=", "", "the invite is empty"},
		{"TURNOUT_INVITE=s3cret", "", "not an invite"},
		{"TURNOUT_PEER__GOSSIP_KEYS_FILE=keys", "--auto-tls", "cannot be combined"},
	} {
		wantRefusedStart(t, c.want, strings.Fields(c.environ), t.TempDir(), strings.Fields(c.args)...)
	}
}

// A changed --broker takes effect and keeps what the operator has set.
func TestBrokerFlagAfterRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	g := startQuick(t, dir, "--auto-tls", "--broker", "127.0.0.1:11", "--broker", "127.0.0.1:12")
	if out := g.run("policy", "show"); !strings.Contains(out, "default") {
		t.Errorf("the policy is\n%s", out)
	}
	g.run("policy", "set", "refuse")
	g.run("cluster", "set", "default", "--weight", "77")
	g.stop()

	g = startQuick(t, dir, "--broker", "127.0.0.1:12,127.0.0.1:13")
	defer g.stop()
	out := g.run("cluster", "show", "default", "-o", "json") + g.run("policy", "show")
	for text, want := range map[string]bool{`.1:11"`: false, `.1:12"`: true, `.1:13"`: true, " 77": true, "refuse": true} {
		if strings.Contains(out, text) != want {
			t.Errorf("%s should be there: %v\n%s", text, want, out)
		}
	}
}

func TestInvitedGateway(t *testing.T) {
	t.Parallel()
	firstDir, secondDir := t.TempDir(), t.TempDir()
	first := startQuick(t, firstDir, "--auto-tls", "--name", "gw-1")
	checkPeerPortIsClosed(t, first.peer, firstDir)
	file := writeFile(t, "invite", first.run("gateway", "invite"))
	second := startQuick(t, secondDir, "--invite-file", file, "--name", "gw-2")
	wantRefusedStart(t, "already used by gw-2", nil, t.TempDir(), "--invite-file", file)
	token := strings.TrimSpace(second.run("gateway", "invite")) // forwarded to the authority
	wantRefusedStart(t, "has the name gw-2", []string{"TURNOUT_INVITE=" + token}, t.TempDir(), "--name", "gw-2")
	wantRefusedStart(t, "must name a file", nil, t.TempDir(), "--invite-file", token)
	otherDir := t.TempDir()
	if err := invite.DirIn(otherDir).CreateAuthority("id", "other"); err != nil {
		t.Fatal(err)
	}
	wantRefusedStart(t, "from another authority", nil, otherDir, "--invite-file", file)
	second.stop()
	wantRefusedStart(t, "must be gw-2", nil, secondDir, "--name", "gw-3")

	// It returns after its certificate has expired and its invite is gone.
	expireCertificate(t, invite.DirIn(firstDir), invite.DirIn(secondDir))
	second = startQuick(t, secondDir, "--invite-file", file+".deleted")
	defer second.stop()
	eventually(t, nil, "", "policy", "set", "weighted", "--url", second.url)

	first.stop()
	if r := run(t, nil, "", "gateway", "invite", "--url", second.url); !strings.Contains(r.stderr, "authority's key") {
		t.Errorf("without the authority: %+v", r)
	}
}

// checkPeerPortIsClosed wants no answer to a valid hello without a certificate, as a guest or otherwise.
func checkPeerPortIsClosed(t *testing.T, address, dataDir string) {
	id, err := datadir.LoadGatewayID(dataDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{invite.ServerName, credentials.RoleName} {
		conn, err := tls.Dial("tcp", address, &tls.Config{ServerName: name, InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		_ = link.WriteHello(conn, link.Hello{Source: "guest", Target: id, Purpose: link.ForCalls})
		if n, _ := conn.Read(make([]byte, 1)); n > 0 {
			t.Errorf("%s answers a hello without a certificate", name)
		}
		conn.Close()
	}
}

func expireCertificate(t *testing.T, authority, gateway invite.Dir) {
	now := time.Now()
	ca, caErr := credentials.OpenAuthority(string(authority), now)
	old, err := gateway.Certificate()
	if err := errors.Join(caErr, err); err != nil {
		t.Fatal(err)
	}
	der, err := ca.Sign(old.Subject, old.DNSNames, old.PublicKey, now.AddDate(-1, 0, 0), now.Add(-time.Minute))
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	if err := errors.Join(err, os.WriteFile(gateway.Files().CertFile, text, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// The settings of --broker take effect when they change, and otherwise keep what the operator has set.
func TestBrokerSettingsAfterRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	start := func(flags, wantCredential string, wantCarry bool) *quickGateway {
		g := startQuick(t, dir, strings.Fields("--auto-tls --broker 127.0.0.1:11 "+flags)...)
		out := strings.ReplaceAll(g.run("cluster", "show", "default", "-o", "json"), " ", "")
		if !strings.Contains(out, wantCredential) || strings.Contains(out, `"carry_sessions":true`) != wantCarry {
			t.Errorf("after %q the cluster is\n%s", flags, out)
		}
		return g
	}
	g := start("--carry-sessions --channel-credential env:TYPO", "env:TYPO", true)
	g.next(t, g.stdout, "warning: --channel-credential: ")
	g.stop()
	g = start("--channel-credential env:LOGIN", "env:LOGIN", true)
	g.run("cluster", "set", "default", "--carry-sessions=false", "--channel-credential", "env:OWN", "--force")
	g.stop()
	start("--broker 127.0.0.1:12 --carry-sessions --channel-credential env:LOGIN", "env:OWN", false).stop()
}
