package peer

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

const (
	// fileSign describes a sign of another cluster, so that a restart does not forget it.
	fileSign = "other-cluster"
	// fileSeparate is the operator's word that this gateway is meant to be a cluster of its own.
	fileSeparate = "separate-cluster"

	signDialed = "an existing installation expects one of its gateways at this address"
	// noticeWindow limits the effect of a dial, which proves nothing: after a lost disk the two sides share no CA.
	// A dial stops only a cluster that is younger than this, and one with devices only until this long after the last.
	noticeWindow = 10 * time.Minute

	// These are parts of the leader's refusal of a clone. Released leaders use the same words.
	copiedData   = "the data directory was copied"
	copiedLeader = "it is the leader's own id, with another address"

	adviceJoin = "stop it, move its data directory aside, and start it with an invite or peer.join"
)

// detachment holds the signs that this gateway's tables are not those of the cluster that it should serve.
type detachment struct {
	reason atomic.Pointer[string]    // why the gateway must not serve, and the way out; nil if it may
	copied atomic.Bool               // the leader said that another gateway runs with this id
	dialed atomic.Pointer[time.Time] // when a member of another cluster last looked for its gateway here

	mu   sync.Mutex // guards sign and fileSign
	sign string     // the content of fileSign
}

// Detached reports whether this gateway must refuse devices, because it is a clone or has founded a second cluster.
func (p *Peer) Detached() bool { return p.membership.detached.reason.Load() != nil }

// Detached is [Peer.Detached].
func (r *Resumable) Detached() bool { return r.current.Load().Detached() }

// loadSign reads the sign of an earlier run, or looks for one before a single gateway founds a cluster.
func (m *membership) loadSign() {
	text, err := os.ReadFile(m.path(fileSign))
	switch {
	case err == nil:
		m.detached.sign = string(text)
	case m.clusterID() == "" && m.config.Expect <= 1 && m.opts.FindEarlierCluster != nil:
		m.storeSign(m.opts.FindEarlierCluster())
	}
	if m.detached.sign == signDialed {
		m.detached.dialed.Store(new(m.opts.Now()))
	}
}

// storeSign replaces the sign. The caller holds detachment.mu, unless the Peer is not open yet.
func (m *membership) storeSign(sign string) {
	if sign == m.detached.sign {
		return
	}
	m.detached.sign = sign
	var err error
	if sign == "" {
		err = durable.Remove(m.path(fileSign))
	} else {
		err = durable.WriteFile(m.path(fileSign), []byte(sign))
	}
	if err != nil {
		m.logger.Error("sign of another cluster not stored", "error", err)
	}
}

// forgetSign ends the doubt after a restore, because the operator has chosen these tables.
func (m *membership) forgetSign() {
	m.detached.mu.Lock()
	defer m.detached.mu.Unlock()
	m.storeSign("")
}

// noteExpected hears that a member of another cluster dialed this address for one of its own gateways.
func (m *membership) noteExpected() {
	if m.detached.dialed.Swap(new(m.opts.Now())) == nil {
		m.judgeDetachment() // a new gateway must not serve until the next tick
	}
}

// noteRefusal reports whether the leader's refusal says that this gateway is a clone, and records that.
func (m *membership) noteRefusal(message string) bool {
	copied := strings.Contains(message, copiedData) || strings.Contains(message, copiedLeader)
	if copied {
		m.detached.copied.Store(true)
		m.judgeDetachment()
	}
	return copied
}

// judgeDetachment decides whether this gateway may serve, and sets the alarm.
func (m *membership) judgeDetachment() {
	m.detached.mu.Lock()
	defer m.detached.mu.Unlock()
	text, stop := m.describeOtherCluster()
	if m.detached.copied.Load() {
		text, stop = "another gateway runs with this gateway's id, because "+copiedData+
			", so this one gets no updates and refuses devices; "+adviceJoin, true
	}
	if stop {
		m.detached.reason.Store(&text)
	} else {
		m.detached.reason.Store(nil)
	}
	m.alarms.set(alarmDetached, text)
}

// describeOtherCluster updates the sign. It returns the text of the alarm, and whether the gateway must not serve.
func (m *membership) describeOtherCluster() (text string, stop bool) {
	d := &m.detached
	last := d.dialed.Load()
	if last == nil && d.sign == "" {
		return "", false
	}
	var servers []raft.Server
	if c := m.raft.Load(); c != nil {
		servers = c.servers()
	}
	_, err := os.Stat(m.path(fileSeparate))
	switch {
	case len(servers) > 1 || err == nil:
		d.dialed.Store(nil)
		m.storeSign("")
		return "", false
	case len(servers) == 0 && (m.config.Expect > 1 || len(m.config.Join) > 0),
		len(servers) == 1 && servers[0].ID != raft.ServerID(m.id):
		return "", false // it is still joining
	}
	dialed := last != nil && m.opts.Now().Sub(*last) < noticeWindow
	switch {
	case dialed && d.sign == "" && m.isClusterNew():
		m.storeSign(signDialed)
	case !dialed && d.sign == signDialed && m.tables.Len() > 0:
		m.storeSign("")
	}
	separate := "to run a separate installation, create the file " + m.path(fileSeparate)
	switch {
	case d.sign == signDialed:
		return fmt.Sprintf("%s, but this gateway started without its data, so it refuses devices; to join, %s "+
			"(if it held the CA, see docs/tasks/security.md); %s", signDialed, adviceJoin, separate), true
	case d.sign != "":
		return fmt.Sprintf("%s, but this gateway started without its data, so it refuses devices; "+
			"if it was the only gateway, run turnout snapshot restore; to join the others, %s; %s",
			d.sign, adviceJoin, separate), true
	case dialed:
		return fmt.Sprintf("%s; this gateway has its own installation and still serves devices; to join, %s; %s",
			signDialed, adviceJoin, separate), false
	}
	return "", false
}

// isClusterNew reports whether this gateway has no cluster yet, or founded it within noticeWindow.
func (m *membership) isClusterNew() bool {
	info, err := os.Stat(m.path(datadir.FileClusterID))
	return m.clusterID() == "" || err == nil && m.opts.Now().Sub(info.ModTime()).Abs() < noticeWindow
}
