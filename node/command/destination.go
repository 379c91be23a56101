package command

import (
	"cmp"
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

const (
	// upgradeWait is how long a command waits for a gateway that loads its tables. It is shorter than pendingLimit.
	upgradeWait = 8 * time.Second
	searchPause = 100 * time.Millisecond
)

// findDevice repeats an incomplete search during an upgrade. The silent gateway still has its devices, and one that is
// away from home would miss a command that goes to its recorded node.
func (s *Service) findDevice(ctx context.Context, key fsm.DeviceKey) locator.Whereabouts {
	for began := time.Now(); ; time.Sleep(searchPause) {
		found := <-s.searches.Submit(key, 1)
		if found.Presence() != locator.Unknown || !s.o.Upgrading() || ctx.Err() != nil || time.Since(began) > upgradeWait {
			return found
		}
	}
}

// chooseTarget decides where a command goes. It reads the tables anew, because the command may have waited since the API
// checked it. carried may be zero.
func (s *Service) chooseTarget(to api.Target, found locator.Whereabouts, carried fsm.Place) channel.Target {
	topo := s.o.Tables.Topology()
	record, _ := s.o.Tables.Device(to.Key)
	record = to.Limit.Narrow(topo, record)
	facts := locator.Facts{Key: to.Key, Home: locator.FindHome(topo, &record), Found: found, Carried: carried, Explain: s.o.Explain}
	if facts.Recorded = facts.Home.Cluster != nil; !facts.Recorded {
		facts.Home.Cluster = to.Cluster
	}
	d, _ := locator.Choose(topo, &facts, locator.ForCommand) // it guesses, so it cannot fail for a device with a cluster
	t := channel.Target{
		Key: to.Key, Cluster: cmp.Or(topo.ClusterByID(d.Places[0].Cluster), to.Cluster),
		Unconfirmed: record.Cluster == 0 && found.Presence() != locator.Here,
	}
	t.Node, _ = t.Cluster.Node(d.Places[0].Node)
	switch d.Presence {
	case locator.Here:
		t.Presence = channel.Connected
	case locator.Nowhere:
		t.Presence = channel.Absent
	}
	if identity, err := route.ParseIdentity(topo.Settings.Identity); err == nil {
		if parts, fits := identity.Parts(to.Key); fits {
			t.Parts = channel.Parts{ClientID: parts.ClientID, Username: parts.Username}
			t.KeySlashes = fsm.IdentitySlashes(topo.Settings.Identity)
		}
	}
	t.Parts.ClientID = cmp.Or(t.Parts.ClientID, d.ClientID)
	return t
}
