package main

import (
	"strings"
	"syscall"
	"testing"
)

// Against a real gateway, each dry run ends as its real run does, and neither changes a record if it fails.
func TestDryRunHasVerdictOfRealRun(t *testing.T) {
	s := startServe(t, "--config", writeFile(t, "turnout.yaml", keepOpen), "--name", "gw", "--data-dir", t.TempDir())
	defer func() {
		s.signals <- syscall.SIGTERM
		s.wait(t)
	}()
	environ := []string{"TURNOUT_URL=http://" + s.next(t, s.stdout, `api=(\S+)`)[1]}
	eventually(t, environ, "ready", "health", "--ready")
	eventually(t, environ, "added", "cluster", "add", "west", "--node", "w1=127.0.0.1:1")
	eventually(t, environ, "assigned", "device", "assign", "pump-1", "west", "--pin", "w1")
	const hidden = "items:\n- {name: a, match: {protocol: '3.1'}, action: refuse}\n" +
		"- {name: b, match: {protocol: '3.1'}, action: refuse}\n"
	for _, tc := range []struct {
		command, input string
		code           int
		says           string
	}{
		{"device import -", "key,clustr\npump-2,west\n", exitError, "column is not known"},
		{"device import -", "key,colour\npump-1,red\n", exitOK, `"colour" is ignored`},
		{"device import -", "key,cluster\nPump-1,west\n", exitOK, `"pump-1" only in letter case`},
		{"device block --file -", "key\nPUMP-1\n", exitOK, "only in letter case"},
		{"device import -", "key,cluster\nPUMP-1,west\n", exitOK, "still be refused: it stays blocked"},
		{"device import -", "key\nlost-1\nlost-2\n", exitOK, "name a cluster for it (2 such devices)"},
		{"device import -", "key,cluster,pin\npump-2,west,\npump-3,west,w9\n", exitError, "line 3, column pin"},
		{"device import - -o json", "key,pin_strict\npump-2,true\n", exitError, "needs a pin"},
		{"device import - --skip-rejected", "key,cluster,pin\npump-2,west,\npump-3,west,w9\n", exitOK, "1 rejected"},
		{"device import - --skip-rejected", "Device ID,Key\npump-1,abc\n", exitError, "secrets"},
		{"device import -", "key\n\"pump-4 \"\n", exitOK, `warning: line 2, "pump-4 "`},
		{"device import - --cluster west", `{"things":[{"thingName":"aws-1"}]}`, exitOK, "thingName"},
		{"device import - --cluster west", "id,name\n1,tb-1\n", exitError, `candidates: "id", "name"`},
		{"device import - --cluster west --key-column name", "id,name\n1,tb-1\n", exitOK, "ignored"},
		{"device pin w1 --file - --key-column name", `[{"name":"aws-1"},{"name":"tb-1"}]`, exitOK, "2 devices"},
		{"device pin w1 --file -", "key\npump-2\n\npump-9\n", exitError, "line 4, pump-9"},
		{"device pin w9 --prefix pump-2", "", exitError, "no such node"},
		{"device unblock --file -", "pump-1\npump-9\n", exitError, "no record"},
		{"device block --file -", "thingName\npump-1\n", exitError, "heading"},
		{"device block --file -", "pump-1\npump-8\n", exitOK, "1 of them without a record"},
		{"device remove --file -", "Device ID,Key\npump-1,abc\n", exitError, "secrets"},
		{"device remove --file -", "pump-8\npump-8\npump-2\n", exitOK, "2 devices"},
		{"move start --to west --keys -", "Pumps\npump-1\n", exitError, "heading"},
		{"move start --to west --keys -", "pump-1\n", exitError, ""},
		{"rule apply -", hidden, exitError, "could never apply"},
		{"rule apply - --force", hidden, exitOK, ""},
		{"rule apply - --force", "version: 1\n" + hidden, exitError, ""},
	} {
		before := run(t, environ, "", "device", "export").stdout
		for _, flag := range []string{" --dry-run", ""} {
			r := run(t, environ, tc.input, strings.Fields(tc.command+flag)...)
			if r.code != tc.code || !strings.Contains(r.stdout+r.stderr, tc.says) {
				t.Errorf("%s%s with %q: exit code %d, %s%s", tc.command, flag, tc.input, r.code, r.stdout, r.stderr)
			}
			if (flag != "" || r.code != exitOK) && run(t, environ, "", "device", "export").stdout != before {
				t.Errorf("%s%s with %q changed records", tc.command, flag, tc.input)
			}
		}
	}
}

// Against a real gateway, the dry run of each single write changes nothing, and ends as its real run does.
func TestDryRunOfSingleWrites(t *testing.T) {
	t.Parallel()
	s := startServe(t, "--config", writeFile(t, "turnout.yaml", keepOpen), "--name", "gw", "--data-dir", t.TempDir())
	defer func() {
		s.signals <- syscall.SIGTERM
		s.wait(t)
	}()
	environ := []string{"TURNOUT_URL=http://" + s.next(t, s.stdout, `api=(\S+)`)[1]}
	eventually(t, environ, "ready", "health", "--ready")
	eventually(t, environ, "added", "cluster", "add", "west", "--node", "w1=127.0.0.1:1", "--node", "w2=127.0.0.1:2")
	eventually(t, environ, "w2", "cluster", "node", "list", "west")
	tables := func() string {
		return run(t, environ, "", "export").stdout + run(t, environ, "", "device", "export").stdout +
			run(t, environ, "", "change", "list").stdout
	}
	for _, tc := range []struct {
		command string
		code    int
		says    string
	}{
		{"cluster add east --node e1=127.0.0.1:3", exitOK, ""},
		{"cluster add east --node e1=127.0.0.1:3", exitError, "exists already"},
		{"policy set cluster east", exitOK, ""},
		{"policy set cluster north", exitError, "no such cluster"},
		{"cluster remove east", exitError, "in_use"},
		{"rule add pumps --key pump-* --cluster east", exitOK, ""},
		{"rule add pumps --key meter-* --cluster east", exitError, "exists already"},
		{"rule set pumps --cluster west", exitOK, ""},
		{"rule remove pumps", exitOK, ""},
		{"rule remove pumps", exitError, "no such rule"},
		{"device assign pump-1 west --pin w1 --strict", exitOK, ""},
		{"device assign pump-2 west --pin w9", exitError, "no such node"},
		{"device block pump-1", exitOK, ""},
		{"device unblock pump-1", exitOK, ""},
		{"device remove pump-9 pump-1", exitError, "no such device"},
		{"settings set --close-rate 5", exitOK, ""},
		{"settings set-identity {username}", exitError, "in_use"},
		{"cluster node drain west w1", exitOK, "because of a pin (pump-1)"},
		{"cluster node undrain west w1", exitOK, ""},
		{"cluster set west --remove-node w1", exitError, "needs --force: 1 device will be locked out"},
		{"cluster set west --remove-node w1 --force", exitOK, "loss: 1 device will be locked out"},
		{"device remove pump-1", exitOK, ""},
		{"settings set-identity {username}", exitOK, ""},
		{"cluster remove west", exitOK, ""},
	} {
		before := tables()
		for _, flag := range []string{" --dry-run", ""} {
			r := run(t, environ, "", strings.Fields(tc.command+flag)...)
			if r.code != tc.code || !strings.Contains(r.stderr, tc.says) {
				t.Errorf("%s%s: exit code %d, %s%s", tc.command, flag, r.code, r.stdout, r.stderr)
			}
			if changed := tables() != before; changed != (flag == "" && r.code == exitOK) {
				t.Errorf("%s%s: changed=%t", tc.command, flag, changed)
			}
		}
	}
}
