//go:build integration

package balancing

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestGatewaysRebalanceAutomatically(t *testing.T) {
	w := newWorld(t, "leastconn")
	file := filepath.Join(t.TempDir(), "fleet.yaml")
	w.run("turnout settings set --rebalance-auto; turnout export >" + file)
	w.run("turnout settings set --rebalance-auto=false --rebalance-exclude gw-4; turnout apply -f " + file)
	w.wantOutput("turnout settings show", "automatic, within each zone;")
	w.connectDevices("pump", 240)
	w.addGateway()
	w.awaitOutput("turnout gateway rebalance --status", "automatic rebalance done")
	w.wantReconnects(60 * 1.2)
	w.wantEvenGateways()
}

func TestFourthGatewayGetsItsShare(t *testing.T) {
	w := newWorld(t, "leastconn")
	w.connectDevices("pump", 240)
	w.connectDevices("blocked", 30)
	w.connectDevices("refused", 30)
	// These take effect at the next CONNECT, so a close would lock the devices out.
	w.awaitOutput("turnout cluster list -o json", `"devices": 300`)
	w.run("turnout device block --prefix dev-blocked --yes --wait all")
	w.run("turnout rule add old --key 'dev-refused*' --refuse --force --wait all")
	w.addGateway()
	w.wantOutput("turnout gateway rebalance --dry-run", "about 75 devices")
	w.wantOutput("turnout gateway rebalance --status", "no rebalance yet")

	w.run("turnout settings set --stop-closing")
	w.wantOutput("turnout gateway rebalance", "has to wait")
	w.wantOutput("turnout gateway rebalance --stop", "cancelled: 0 sessions")
	w.run("turnout settings set --resume-closing")

	w.run("turnout gateway rebalance --follow")
	w.wantOutput("turnout gateway rebalance --follow", "near its share")
	w.wantReconnects(75 * 1.2)
	w.wantEvenGateways()
	w.wantOutput("turnout change list", "stop gateway rebalance")
}

func TestRebalanceStopsBehindSourceHash(t *testing.T) {
	w := newWorld(t, "source")
	w.addGateway()
	w.connectDevices("pump", 200)
	out, err := w.try("turnout gateway rebalance --follow")
	if t.Log(out); err == nil || !strings.Contains(out, "sends devices back") || !strings.Contains(out, "source address") {
		t.Errorf("it does not fail with the reason: %v", err)
	}
	w.wantReconnects(40)
}

func TestPlannedMovesRelieveFullCluster(t *testing.T) {
	w := newWorld(t, "leastconn")
	w.run("turnout rule add meters --key 'dev-meter*' --cluster west --wait all")
	w.connectDevices("pump", 100)
	w.connectDevices("meter", 10)
	w.connectDevices("assigned", 10)
	w.run("for i in 0 1 2 3 4 5 6 7 8 9; do turnout device assign dev-assigned-$i west; done")
	w.awaitOutput("turnout cluster list -o json", `"devices": 120`)
	w.run("turnout cluster set west --weight 1 --capacity 150")
	w.awaitOutput("turnout health --fleet", "120 devices, 80 % of its capacity")
	w.addCluster("east", "--weight 1")
	w.addCluster("north", "--weight 2")

	_, commands, _ := strings.Cut(w.run(`turnout move plan --url "$TURNOUT_URL"`), "\n\n")
	w.run("export TURNOUT_URL=http://" + w.haproxy + "\n" + commands) // which is no admin API
	w.awaitDevices()
	for cluster, want := range map[string]int{"east": 30, "north": 60} {
		arrived := w.countConnects(cluster)
		if len(arrived) != want {
			t.Errorf("%s got %d devices, want %d", cluster, len(arrived), want)
		}
		for id := range arrived {
			if !strings.HasPrefix(id, "pump") {
				t.Errorf("%s was moved to %s", id, cluster)
			}
		}
	}
	w.wantOutput("turnout move plan", "nothing to move")
	w.await("the end of the alarm", func() (bool, string) {
		out, err := w.try("turnout health --fleet")
		return err == nil && !strings.Contains(out, "capacity"), out
	})
}
