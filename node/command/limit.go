package command

import (
	"fmt"
	"slices"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
)

// hideOtherTenants drops the connections outside a command's limit, and a carried session of another tenant.
func (s *Service) hideOtherTenants(
	to api.Target, found locator.Whereabouts, carried fsm.Place,
) (locator.Whereabouts, fsm.Place) {
	if to.Limit == nil {
		return found, carried
	}
	topo := s.o.Tables.Topology()
	isForeign := func(at locator.Location) bool { return !to.Limit.Allows(topo, at.Cluster) }
	found.At = slices.DeleteFunc(slices.Clone(found.At), isForeign)
	if record, _ := s.o.Tables.Device(to.Key); !to.Limit.Allows(topo, record.Cluster) {
		return locateSessions(topo, to.Limit.Sessions), fsm.Place{}
	}
	return found, carried
}

// locateSessions turns a list of one device's sessions into the result of a search.
func locateSessions(topo *fsm.Topology, page client.SessionPage) locator.Whereabouts {
	found := locator.Whereabouts{Complete: !page.Partial}
	newestFirst := func(a, b client.Session) int { return b.Since.Compare(a.Since) }
	for _, s := range slices.SortedFunc(slices.Values(page.Items), newestFirst) {
		if c := topo.Cluster(fsm.ClusterName(s.Cluster)); c != nil && s.Node != nil {
			found.At = append(found.At, locator.Location{Cluster: c.ID, Node: fsm.NodeID(s.Node.ID), ClientID: s.ClientID})
		}
	}
	return found
}

func (s *Service) keepAllowedPlaces(limit *api.ClusterLimit, places []fsm.Place) []fsm.Place {
	topo := s.o.Tables.Topology()
	return slices.DeleteFunc(places, func(at fsm.Place) bool { return !limit.Allows(topo, at.Cluster) })
}

// claimKey gives each limit its own command IDs. Otherwise a repeated ID would return another tenant's reply.
func claimKey(to api.Target) fsm.DeviceKey {
	if to.Limit == nil {
		return to.Key
	}
	return fsm.DeviceKey(fmt.Sprintf("%s\xff%s", to.Key, to.Limit.Clusters)) // no key has this byte
}
