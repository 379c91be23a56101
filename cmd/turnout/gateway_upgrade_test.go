package main

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestGatewayUpgrade(t *testing.T) {
	began := time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)
	running := client.Upgrade{ID: "u1", State: client.UpgradeRunning, FromRelease: "v1.2.3", Started: began}
	others := []client.SessionGroup{{Reason: "hand_over is off", Sessions: 12}}
	done, failed := running, running
	done.State, done.ToRelease, done.Ended = client.UpgradeDone, "v1.3.0", began.Add(time.Second)
	done.Kept, done.NotKept = 3000, others
	failed.State, failed.Error = client.UpgradeFailed, "the new process crashed"
	lossy := done
	lossy.Lost = 7
	plan := client.UpgradePlan{
		Program: "/usr/bin/turnout", FromRelease: "v1.2.3", ToRelease: "v1.3.0", Kept: 3000, NotKept: others, Applications: 2,
	}
	blocked := plan
	blocked.ToRelease, blocked.Obstacle = "", "no such file"
	started := ok(client.UpgradeResult{Gateway: "1-2", Upgrade: running})
	status := func(u client.Upgrade) answer { return answer{body: client.UpgradeStatus{Gateway: "1-2", Upgrade: u}} }
	away := answer{status: 503, body: client.Problem{Code: client.CodeUnreachable}}
	noGateway := []client.FieldError{{Location: "path.gateway", Message: "no such gateway"}}
	var all strings.Builder
	for _, tc := range []struct {
		name, flags string
		post, get   []answer
	}{
		{"away in between", "", started, []answer{status(running), away, status(done)}},
		{"failed", "", started, []answer{status(failed)}},
		{"failed, as JSON", "-o json", started, []answer{status(failed)}},
		{"connections lost", "", started, []answer{status(lossy)}},
		{"restarted", "", started, []answer{status(client.Upgrade{})}},
		{"overtaken", "", started, []answer{status(client.Upgrade{ID: "u2", State: client.UpgradeDone})}},
		{"token revoked", "", started, refused(401, client.Problem{Code: client.CodeUnauthorized, Detail: "no token"})},
		{"dry run", "--dry-run", ok(client.UpgradeResult{Plan: plan, Warning: "the upgrade suspends the quorum"}), nil},
		{"dry run with an obstacle", "--dry-run", ok(client.UpgradeResult{Plan: blocked}), nil},
		{"status", "--status", nil, []answer{status(running), status(done)}},
		{"status without an upgrade", "--status", nil, []answer{status(client.Upgrade{})}},
		{"older release", "", refused(404, client.Problem{Code: client.CodeNotFound}), nil},
		{"removed gateway", "", refused(404, client.Problem{Code: client.CodeNotFound, Errors: noGateway}), nil},
	} {
		g := newGateway(t, map[string][]answer{
			"GET /v1/gateways": ok(gateways), "POST /v1/gateways/1-2/upgrade": tc.post, "GET /v1/gateways/1-2/upgrade": tc.get,
		})
		args := strings.Fields("gateway upgrade gw-2 " + tc.flags)
		all.WriteString("# " + tc.name + "\n" + transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
	}
	golden(t, "gateway_upgrade", all.String())
}
