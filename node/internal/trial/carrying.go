package trial

import (
	"context"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/retained"
)

// carryingTexts say what a verdict means for the copy of retained messages, in the order of the report.
var carryingTexts = []struct {
	verdict verdict
	format  string
}{
	{noWriting, "the channel's user may not write %s, so retained messages may be lost in a move"},
	{noReading, "the channel's user may not read %s, so retained messages may be lost in a move"},
	{noRoundTrip, "the channel's user may not both read and write %s, so retained messages may be lost in a move"},
	{notRetained, "the broker does not retain the channel's messages on %s, so retained messages may be lost in a move"},
	{notWildcards, "the broker sends no retained messages for a wildcard such as %s, " +
		"so a move copies only the topics that a device subscribes to by name"},
}

// tryCarrying reads and writes retained messages on the device topics and on the gateways' own.
func (r *run) tryCarrying(ctx context.Context) (problems []Problem) {
	switch {
	case r.channel.Kind == fsm.ChannelNone:
		return channelKind.report("there is no channel, so retained messages stay behind in a move")
	case !r.cluster.ReachesRetained():
		return channelURL.report("the channel reaches only one of the independent nodes, " +
			"so retained messages stay behind in a move")
	}
	u := r.findUser(true)
	s, err := logIn(ctx, u.dial)
	if err != nil {
		return u.explainError(err)
	}
	defer s.close()
	devices, own := retained.ListTestFilters(r.previewTopology(), r.key)
	filters := slices.Concat(devices, own)
	found := s.tryRoundTrips(filters)
	if s.tryRetaining(found.listGranted(filters), found, u.dial); s.err != nil {
		return u.explainError(s.err)
	}
	for _, text := range carryingTexts {
		var names []string
		for _, filter := range devices {
			if found[filter] == text.verdict {
				names = append(names, r.showTopic(filter))
			}
		}
		if slices.ContainsFunc(own, func(filter string) bool { return found[filter] == text.verdict }) {
			names = append(names, retained.OwnFilter)
		}
		about := u.Setting
		if text.verdict == notWildcards { // no credential changes that
			about = channelKind
		}
		if len(names) > 0 {
			problems = append(problems, about.report(text.format, strings.Join(names, ", "))...)
		}
	}
	return problems
}

// previewTopology returns as much of the topology as decides the device topics, with the cluster as it would be.
func (r *run) previewTopology() *fsm.Topology {
	now := r.Tables.Topology()
	others := slices.DeleteFunc(slices.Clone(now.Clusters), func(c *fsm.Cluster) bool { return c.Name == r.cluster.Name })
	return &fsm.Topology{Settings: now.Settings, Clusters: append(others, r.cluster)}
}
