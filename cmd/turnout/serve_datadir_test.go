package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func TestAddedConfigDoesNotForgetData(t *testing.T) {
	state := t.TempDir()
	dir, file := filepath.Join(state, "turnout"), filepath.Join(state, "gw.yaml")
	startQuick(t, dir).stop()
	if err := os.WriteFile(file, []byte("name: gw\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := run(t, []string{"XDG_STATE_HOME=" + state}, "", "serve", "--config", file)
	if r.code == exitOK || !strings.Contains(r.stderr, dir+" holds the data") {
		t.Errorf("%+v", r)
	}
}

func TestFirstGatewayWithLostDiskIsNotReady(t *testing.T) {
	first := startQuick(t, t.TempDir(), "--auto-tls")
	file := filepath.Join(t.TempDir(), "invite")
	if err := os.WriteFile(file, []byte(first.run("gateway", "invite")), 0o600); err != nil {
		t.Fatal(err)
	}
	second := startQuick(t, t.TempDir(), "--invite-file", file)
	defer second.stop()
	first.stop()
	stranger := &quickGateway{t: t, server: startServe(t, quickArgs(t.TempDir(), "--auto-tls", "--peer", first.peer)...)}
	defer stranger.stop()
	api := stranger.next(t, stranger.stdout, ` api=(\S+)`)[1]
	await.True(t, "the stranger names the way out", func() bool {
		r, err := http.Get("http://" + api + "/readyz")
		if err != nil {
			return false
		}
		defer r.Body.Close()
		body, _ := io.ReadAll(r.Body)
		return r.StatusCode != http.StatusOK && strings.Contains(string(body), "an existing cluster expects")
	})
}
