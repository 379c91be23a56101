//go:build integration && linux

package upgrade

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/node/invite"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// startPair returns the founder of a cluster and a gateway that it has invited.
func startPair(t *testing.T) (founder, g *gateway) {
	founder, g = newGateway(t), newGateway(t)
	founder.first.Args = append(founder.first.Args, "--auto-tls", "--name", "founder")
	g.writeFile("invite", founder.start(0).awaitCommand("gateway", "invite"))
	g.first.Args = []string{"./turnout", "serve", "--name", "gw", "--config", "config", "--invite-file", "invite"}
	return founder, g.start(3)
}

func TestIsolatedSuccessorIsRolledBack(t *testing.T) {
	t.Parallel()
	founder, g := startPair(t)
	stranger := newGateway(t)
	stranger.first.Args = append(stranger.first.Args, "--auto-tls")
	files := invite.DirIn(stranger.start(0).dir + "/data").Files()
	g.writeFile("other", strings.Replace(string(must(os.ReadFile(g.dir+"/config"))), "peer: {",
		fmt.Sprintf("peer: {tls: {ca_file: %q, cert_file: %q, key_file: %q}, ", files.CAFile, files.CertFile, files.KeyFile), 1))
	g.installScript(fmt.Sprintf("exec %q serve --name gw --config other --%s", turnout, Flag))
	g.beginUpgrade()
	g.awaitOutcome("failed.*cut off.*call founder.*certificate.* lost=0")
	g.checkService(0)
	g.checkWrites()

	founder.beginUpgrade() // both at once
	g.upgradeWell()
	founder.awaitOutcome("succeeded")
	g.checkService(0)
	g.checkWrites()
}

func TestRollbackWaitsForTheStore(t *testing.T) {
	t.Parallel()
	g := newGateway(t).start(3)
	readiness := func() int {
		res := must(http.Get("http://" + g.findAddress("api") + "/readyz"))
		defer res.Body.Close()
		return res.StatusCode
	}
	g.holdUpgrade("load 1")
	store := g.dir + "/data/raft"
	check(os.Rename(store, store+".away"))
	g.writeFile("data/raft", "")
	g.writeFile("continue", "")
	g.awaitLog("retrying.*reopen data_dir")
	if status := readiness(); status != http.StatusServiceUnavailable {
		t.Errorf("/readyz without the store: %d", status)
	}
	g.checkService(0)

	check(unix.Renameat2(unix.AT_FDCWD, store+".away", unix.AT_FDCWD, store, unix.RENAME_EXCHANGE))
	g.awaitOutcome("failed.* lost=0")
	await.True(t, "readiness", func() bool { return readiness() == http.StatusOK })
	g.checkWrites()
	g.upgradeWell()
	g.checkService(0)
}

func TestUpgradesLeakNoDescriptors(t *testing.T) {
	t.Parallel()
	const rounds = 4
	g := newGateway(t).start(3)
	count := func() int { return len(must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", g.pid)))) }
	limit := count() + rounds
	for range rounds {
		g.pid = g.upgradeWell()
	}
	g.installFault("crash batch 1")
	for range rounds {
		g.awaitCommand("gateway", "upgrade", "gw", "--dry-run")
		g.beginUpgrade()
		g.awaitOutcome("failed.* lost=0")
	}
	await.True(t, fmt.Sprint("fewer descriptors than ", limit), func() bool { return count() < limit })
}
