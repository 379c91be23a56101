package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// hall is an entrance with sessions that nobody connected.
type hall struct {
	mu       sync.Mutex
	sessions []proxy.SessionInfo // by id
	modes    map[uint64]fsm.CloseMode
	rate     int
}

func newHall() *hall { return &hall{modes: map[uint64]fsm.CloseMode{}} }

// add enters a session of a device; the clock of its beginning is in seconds.
func (h *hall) add(key, clientID string, cluster fsm.ClusterID, since int) {
	h.sessions = append(h.sessions, proxy.SessionInfo{
		ID: uint64(len(h.sessions) + 1), Key: fsm.DeviceKey(key), ClientID: clientID, Cluster: cluster, Since: time.Unix(int64(since), 0), Version: 5,
	})
}

func (h *hall) ListSessions(f proxy.SessionFilter, after uint64, limit int) (page []proxy.SessionInfo, next uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.sessions {
		if s.ID <= after || f.Key != "" && s.Key != f.Key {
			continue
		}
		if len(page) == limit {
			return page, page[limit-1].ID
		}
		page = append(page, s)
	}
	return page, 0
}

func (h *hall) Connections() *connlog.Log { return nil }

func (h *hall) SessionCounts() map[proxy.Place]int { return nil }

func (h *hall) CloseSession(id uint64, mode fsm.CloseMode, _ proxy.CloseReason) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.sessions, func(s proxy.SessionInfo) bool { return s.ID == id })
	if i < 0 {
		return false
	}
	h.sessions, h.modes[id] = slices.Delete(h.sessions, i, i+1), mode
	return true
}

func (h *hall) NodeFailures() []proxy.NodeFailure { return nil }

func (h *hall) Drain(_ context.Context, perSecond int, _ string) error {
	h.rate = perSecond
	return nil
}

// serveDevicesWith replaces the proxy. Call it before Open.
func (n *Node) serveDevicesWith(e interface {
	entrance
	fleet.Entrance
},
) {
	n.devices = e
	n.fleet.Connect(n.peer, e)
}
