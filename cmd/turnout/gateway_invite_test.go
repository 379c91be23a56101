package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func TestInvitesAreListedAndRevoked(t *testing.T) {
	t.Parallel()
	first := startQuick(t, t.TempDir(), "--auto-tls", "--name", "gw-1")
	defer first.stop()
	used := writeFile(t, "invite", first.run("gateway", "invite"))
	second := startQuick(t, t.TempDir(), "--invite-file", used, "--name", "gw-2")
	defer second.stop()
	token := second.run("gateway", "invite")
	id := strings.Fields(strings.Split(second.run("gateway", "invite", "list"), "\n")[1])[0]
	second.run("gateway", "invite", "revoke", id)
	wantRefusedStart(t, "was revoked", nil, t.TempDir(), "--invite-file", writeFile(t, "revoked", token))
	await.Nil(t, "each entry is in the history once", func() error {
		history := second.run("change", "list")
		for text, n := range map[string]int{"create invite": 2, "use invite": 1, "revoke invite": 1, id: 2} {
			if strings.Count(history, text) != n {
				return errors.New(history)
			}
		}
		return nil
	})

	// The removed gateway has the authority, so no member can refuse its invites.
	open := writeFile(t, "open", first.run("gateway", "invite"))
	used = writeFile(t, "third", first.run("gateway", "invite"))
	third := startQuick(t, t.TempDir(), "--invite-file", used, "--name", "gw-3")
	defer third.stop()
	eventually(t, nil, "", "gateway", "remove", "gw-1", "--force", "--url", second.url)
	await.Nil(t, "the removed gateway creates no invite", func() error {
		if r := run(t, nil, "", "gateway", "invite", "--url", first.url); !strings.Contains(r.stderr, "was removed") {
			return errors.New(r.stderr)
		}
		return nil
	})
	wantRefusedStart(t, "was removed", nil, t.TempDir(), "--invite-file", open)
}
