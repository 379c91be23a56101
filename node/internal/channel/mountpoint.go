package channel

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const (
	// The mountpoints of a cluster's listeners are read again after mountpointsTime, or after mountpointsRetry if they
	// were never known.
	mountpointsTime  = 30 * time.Second
	mountpointsRetry = 2 * time.Second
	mountpointWait   = 2 * time.Second // for each question before a command

	detailUnmounted = "the broker does not tell the device's mountpoint, so the topic lacks it; "
)

// mountpoints caches the mountpoints of the brokers' listeners, so that a cluster without any costs no request for each
// command.
type mountpoints struct {
	clusters sync.Map // fsm.ClusterID → *listenerMountpoints
}

type listenerMountpoints struct {
	mu     sync.Mutex        // guards the rest, and is held while the broker is asked
	byPort map[string]string // nil: unknown
	due    time.Time
}

// findMountpoint returns what the broker puts before the topics of a device. missing says that there is a mountpoint
// whose text is unknown. A broker that tells nothing counts as having none, because an API key may be limited to
// publishing.
func (c *Commander) findMountpoint(ctx context.Context, api driver.MountpointReader, t Target) (_ string, missing bool) {
	byPort := c.mountpoints.readListeners(ctx, api, t.Cluster.ID, c.o.Now())
	if slices.Equal(listMountpoints(byPort, ""), []string{""}) {
		return "", false
	}
	if t.Parts.ClientID != "" {
		ctx, cancel := context.WithTimeout(ctx, mountpointWait)
		defer cancel()
		if mountpoint, err := api.ClientMountpoint(ctx, t.Parts.ClientID); err == nil {
			return mountpoint, false
		}
	}
	templates := listMountpoints(byPort, t.Node.Address)
	if len(templates) != 1 {
		return "", len(templates) > 1
	}
	template := strings.NewReplacer("${clientid}", "{client_id}", "${username}", "{username}").Replace(templates[0])
	mountpoint, why := fillTopic(template, t)
	if why != "" || hasPlaceholder(template) {
		return "", true
	}
	return mountpoint, false
}

// listMountpoints returns the mountpoints that a client of the address may get. A port that no listener has is mapped
// to one of them.
func listMountpoints(byPort map[string]string, address string) []string {
	_, port, _ := net.SplitHostPort(address)
	if template, ok := byPort[port]; ok {
		return []string{template}
	}
	return slices.Compact(slices.Sorted(maps.Values(byPort)))
}

func hasPlaceholder(mountpoint string) bool { return strings.Contains(mountpoint, "${") }

// isolatesClients reports whether the broker is known to give a client of the address topics of its own.
func (c *Commander) isolatesClients(ctx context.Context, cache *mountpoints, cluster *fsm.Cluster, address string) bool {
	api, ok := c.drivers.NewDriver(c.http.SpecOf(cluster), c.http).(driver.MountpointReader)
	if !ok || len(cluster.Spec.ManagementURLs) == 0 {
		return false
	}
	templates := listMountpoints(cache.readListeners(ctx, api, cluster.ID, c.o.Now()), address)
	return len(templates) == 1 && hasPlaceholder(templates[0])
}

// readListeners keeps the last answer if the broker gives none.
func (m *mountpoints) readListeners(
	ctx context.Context, api driver.MountpointReader, cluster fsm.ClusterID, now time.Time,
) map[string]string {
	entry, _ := m.clusters.LoadOrStore(cluster, &listenerMountpoints{})
	l := entry.(*listenerMountpoints)
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Before(l.due) {
		return l.byPort
	}
	ctx, cancel := context.WithTimeout(ctx, mountpointWait)
	defer cancel()
	if byPort, err := api.ListenerMountpoints(ctx); err == nil {
		l.byPort = byPort
	}
	if l.due = now.Add(mountpointsTime); l.byPort == nil {
		l.due = now.Add(mountpointWait + mountpointsRetry)
	}
	return l.byPort
}

// differByClient reports whether the cluster was seen to have a mountpoint with a placeholder.
func (m *mountpoints) differByClient(cluster fsm.ClusterID) bool {
	return slices.ContainsFunc(m.listKnown(cluster), hasPlaceholder)
}

// listKnown returns the mountpoints that the cluster's listeners were seen to have.
func (m *mountpoints) listKnown(cluster fsm.ClusterID) []string {
	entry, ok := m.clusters.Load(cluster)
	if !ok {
		return nil
	}
	l := entry.(*listenerMountpoints)
	l.mu.Lock()
	defer l.mu.Unlock()
	return listMountpoints(l.byPort, "")
}

// sweep forgets the clusters that are gone.
func (m *mountpoints) sweep(topo *fsm.Topology) {
	for id := range m.clusters.Range {
		if topo.ClusterByID(id.(fsm.ClusterID)) == nil {
			m.clusters.Delete(id)
		}
	}
}

// endsWithinMountpoint reports whether the device's own topic is no more than the start of a mountpoint that all devices
// share. The operator did not write the mountpoint there: below "acme/", the device "acme" with the subtopic "pump/set"
// must not reach the device "pump".
func (c *Commander) endsWithinMountpoint(t Target, mountpoint string) bool {
	if mountpoint == "" || !slices.Contains(c.mountpoints.listKnown(t.Cluster.ID), mountpoint) {
		return false
	}
	own, why := fillTopic(t.Cluster.Spec.Channel.OwnTopic(), t)
	return why == "" && strings.HasPrefix(mountpoint, own+"/")
}

// mountTopic puts the mountpoint before a topic, unless the operator has written it into the channel's template.
func mountTopic(topic, mountpoint string) string {
	inner := topic
	if rest, delayed := strings.CutPrefix(topic, "$delayed/"); delayed { // EMQX: $delayed/SECONDS/TOPIC
		_, inner, _ = strings.Cut(rest, "/")
	}
	return strings.TrimSuffix(topic, inner) + mountpoint + strings.TrimPrefix(inner, mountpoint)
}
