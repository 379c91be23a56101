package peer

import (
	"fmt"
	"os"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

const (
	// fileExpected exists after members of another cluster looked for one of their gateways at this address.
	fileExpected = "expected-by-cluster"
	// copiedData is part of the leader's refusal of a clone. Released leaders use the same words.
	copiedData = "the data directory was copied"
)

// detachment holds the signs that this gateway's tables are not those of the cluster that it should serve.
type detachment struct {
	newcomer bool        // the gateway started without a cluster; set before the port opens
	expected atomic.Bool // fileExpected exists
	copied   atomic.Bool // the leader said that another gateway runs with this id
}

// loadExpected keeps a restart from making the gateway ready again.
func (m *membership) loadExpected() {
	_, err := os.Stat(m.path(fileExpected))
	m.detached.expected.Store(err == nil)
	m.detached.newcomer = m.clusterID() == ""
}

// noteExpected hears that a member of another cluster dialed this address for one of its own gateways.
// After a lost disk the two share no CA, so the notice is not authenticated. It therefore counts only for a gateway
// that started without data and is alone: nobody can take an established gateway out of service with it.
func (m *membership) noteExpected() {
	if !m.detached.newcomer || len(m.tables.Topology().Gateways) > 1 || m.config.Expect > 1 || len(m.config.Join) > 0 {
		return
	}
	if m.detached.expected.Swap(true) {
		return
	}
	m.logger.Error("this gateway is not ready", "reason", m.describeExpected())
	if err := durable.WriteFile(m.path(fileExpected), nil); err != nil {
		m.logger.Error("notice of another cluster not stored", "error", err)
	}
}

// noteCopied records the leader's latest answer to whether this gateway is a clone.
func (m *membership) noteCopied(copied bool) {
	if !m.detached.copied.Swap(copied) && copied {
		m.logger.Error("this gateway is not ready", "reason", m.describeDetachment())
	}
}

// describeDetachment says why this gateway must get no devices, and the way out. It is empty if nothing is wrong.
func (m *membership) describeDetachment() string {
	switch {
	case m.detached.copied.Load():
		return "another gateway runs with this gateway's id, because " + copiedData + ", so this one gets no updates; " +
			"stop it, move its data directory aside, and start it with an invite or peer.join"
	case m.detached.expected.Load() && len(m.tables.Topology().Gateways) <= 1:
		return m.describeExpected()
	}
	return ""
}

func (m *membership) describeExpected() string {
	return fmt.Sprintf("an existing cluster expects one of its gateways at this address, but this gateway started "+
		"without its data; to join, stop it, move its data directory aside, and start it with an invite or peer.join "+
		"(if it held the CA, see docs/getting-started/invites.md); to run a separate cluster, remove the old gateway "+
		"there, delete %s and restart", m.path(fileExpected))
}
