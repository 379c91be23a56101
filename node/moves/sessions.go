package moves

import (
	"fmt"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// reportSessions returns nil for a move that carries no sessions.
func reportSessions(counts []fsm.CarryCount) *client.MoveSessions {
	if len(counts) == 0 {
		return nil
	}
	out := &client.MoveSessions{}
	add := func(about, reason, detail string, devices int) {
		i := slices.IndexFunc(out.Reasons, func(r client.CarryReason) bool {
			return r.About == about && r.Reason == reason && r.Detail == detail
		})
		if i < 0 {
			i = len(out.Reasons)
			out.Reasons = append(out.Reasons, client.CarryReason{About: about, Reason: reason, Detail: detail})
		}
		out.Reasons[i].Devices += devices
	}
	for _, c := range counts {
		switch {
		case c.Session == fsm.CarryDone:
			out.Carried += c.Devices
		case c.Session.Waiting():
			out.Waiting += c.Devices
			add("waiting", c.Session.String(), c.Session.Explain(), c.Devices)
		default:
			out.NotCarried += c.Devices
			add("not_carried", c.Session.String(), c.Session.Explain(), c.Devices)
		}
	}
	for _, c := range counts {
		if c.Retained == fsm.RetainedCopied && mayLackFilters(c.Session) {
			add("retained", c.Retained.String(), "those on its device topics were copied; topics without its key may stay behind", c.Devices)
		} else if c.Retained != 0 {
			add("retained", c.Retained.String(), c.Retained.Explain(), c.Devices)
		}
	}
	return out
}

// mayLackFilters reports whether a copy did not know all that the device subscribes to.
func mayLackFilters(o fsm.CarryOutcome) bool {
	return o == fsm.CarryNoSession || o == fsm.CarryUnknownSubscriptions
}

// losses gathers what the devices of a plan would leave behind.
type losses struct {
	tables   *fsm.Tables
	separate map[[2]fsm.Place]bool // caches Topology.SharesSessions
	leaving  map[fsm.ClusterID]int // devices whose session is not at their target
	unknown  map[fsm.ClusterID]int // of these, the ones whose subscriptions are neither noted nor stated
	unplaced map[fsm.ClusterID]int // devices that may have a session at any of the cluster's independent nodes
}

func newLosses(tables *fsm.Tables) *losses {
	return &losses{
		tables: tables, separate: map[[2]fsm.Place]bool{},
		leaving: map[fsm.ClusterID]int{}, unknown: map[fsm.ClusterID]int{}, unplaced: map[fsm.ClusterID]int{},
	}
}

func (l *losses) addDevice(d *fsm.Device, to fsm.Place) {
	topo, session := l.tables.Topology(), fsm.StoredSession{At: fsm.Place{Cluster: d.Cluster, Node: d.Binding}}
	placed := d.Binding != 0
	if topo.CarriesSessions() {
		if stored := l.tables.StoredSession(d.Key, fsm.Tenant{}); stored.At.Cluster != 0 {
			session, placed = stored, true
		}
	}
	from := topo.ClusterByID(session.At.Cluster)
	if from == nil {
		return
	}
	if !placed && !from.Spec.NotSticky { // it has not connected there through a gateway
		if from.Spec.CarrySessions && from.ID != to.Cluster {
			l.unplaced[from.ID]++
		}
		return
	}
	pair := [2]fsm.Place{session.At, to}
	if _, ok := l.separate[pair]; !ok {
		l.separate[pair] = !topo.SharesSessions(session.At, to)
	}
	if l.separate[pair] {
		if l.leaving[from.ID]++; !session.Complete && !l.areStated(d.Key, from) {
			l.unknown[from.ID]++
		}
	}
}

// areStated reports whether the cluster's setting completes the subscriptions of a device. The tables have no client
// identifiers, so the key stands in for one.
func (l *losses) areStated(key fsm.DeviceKey, from *fsm.Cluster) bool {
	if len(from.Spec.DeviceSubscriptions) == 0 {
		return false
	}
	_, complete := l.tables.Subscriptions(fsm.SessionOwner{Key: key, ClientID: string(key)})
	return complete
}

// listWarnings says what will be lost, and how to keep it.
func (l *losses) listWarnings(topo *fsm.Topology, to *fsm.Cluster) (out []string) {
	warn := func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	for _, from := range topo.Clusters {
		if n := l.unplaced[from.ID]; n > 0 {
			warn("%d of the devices have not connected through a gateway, and lose any session and retained messages "+
				"that they have at a node of cluster %s; let them connect first", n, from.Name)
		}
		if l.leaving[from.ID] == 0 {
			continue
		}
		if !from.Spec.CarrySessions {
			warn("%d of the devices lose the subscriptions, queued messages and retained messages that they have in "+
				"cluster %s; \"turnout cluster set %[2]s --carry-sessions\" carries them", l.leaving[from.ID], from.Name)
			continue
		}
		if n := l.unknown[from.ID]; n > 0 && from.Spec.Driver != fsm.DriverEMQX { // EMQX lists them exactly
			remedy := fmt.Sprintf("\"turnout cluster set %s --device-subscriptions 'devices/{key}/cmd,...'\" states them",
				from.Name)
			if len(from.Spec.DeviceSubscriptions) > 0 {
				remedy = "--device-subscriptions does not cover devices with + or # in their key, or with filters that " +
					"could not be noted"
			}
			warn("%d of the devices have unknown subscriptions in cluster %s and may lose them; %s", n, from.Name, remedy)
		}
		for _, c := range []*fsm.Cluster{from, to} {
			if !c.ReachesRetained() {
				warn("retained messages are lost: cluster %s has no channel that reaches each of its nodes", c.Name)
			}
		}
		if from.Spec.Driver == fsm.DriverRabbitMQ {
			warn("cluster %s cannot list retained messages: only topics that a device subscribes to by name are copied",
				from.Name)
		}
		if !to.Spec.CarrySessions {
			warn("a revert would lose sessions: cluster %s does not have --carry-sessions", to.Name)
		}
	}
	return out
}
