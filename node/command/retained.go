package command

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// noteRetained reports a retained command at the place of a carried session, also if its caller has left.
func (s *Service) noteRetained(ctx context.Context, key fsm.DeviceKey, at fsm.Place, topic string, payload []byte) {
	if s.o.NoteRetained != nil {
		s.o.NoteRetained(context.WithoutCancel(ctx), fsm.SessionOwner{Key: key}, at, topic, payload)
	}
}

// deleteElsewhere repeats the deletion of a retained command at the device's home and fallback. If nothing carries the
// device's retained messages, it would find the command there again. r is the result at the target.
func (s *Service) deleteElsewhere(
	ctx context.Context, limit *api.ClusterLimit, t channel.Target, found locator.Whereabouts, subtopic string, r driver.Result,
) driver.Result {
	topo := s.o.Tables.Topology()
	record, _ := s.o.Tables.Device(t.Key)
	if record.Others.Shared() { // the value at another place may be another tenant's
		return r
	}
	var home fsm.Place
	if h := locator.FindHome(topo, &record); h.Node != 0 {
		home = fsm.Place{Cluster: h.Cluster.ID, Node: h.Node}
	}
	done := []fsm.Place{{Cluster: t.Cluster.ID, Node: t.Node.ID}}
	for _, at := range s.keepAllowedPlaces(limit, append([]fsm.Place{home}, s.listReplyPlaces(t, found)...)) {
		there := t
		there.Cluster = topo.ClusterByID(at.Cluster)
		isDone := func(other fsm.Place) bool { return channel.SharesRetained(topo, at, other) }
		if there.Cluster == nil || there.Cluster.Spec.Channel.Kind == fsm.ChannelNone || slices.ContainsFunc(done, isDone) {
			continue
		}
		there.Node, _ = there.Cluster.Node(at.Node)
		done, there.Presence = append(done, at), channel.PresenceUnknown
		// A channel service acts once on each ID, so each place gets a new one.
		d := s.o.Channels.Publish(ctx, there, channel.Command{ID: rand.Text(), Retain: true, Subtopic: subtopic})
		if d.Outcome == driver.Accepted {
			continue
		}
		r.Detail += fmt.Sprintf("; %s/%s may still have one: %s", there.Cluster.Name, there.Node.Name, d.Detail)
		if at == home { // the device will return there
			r.Outcome = driver.Unknown
		}
	}
	return r
}
