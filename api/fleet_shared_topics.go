package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// fleetSharedTopicsJSON returns the section of a document, sorted by filter. It is nil until all gateways know shared
// topics, so that each of them can apply an export.
func fleetSharedTopicsJSON(topo *fsm.Topology) []client.FleetSharedTopic {
	if topo.Features < fsm.Level7 {
		return nil
	}
	out := []client.FleetSharedTopic{}
	for _, s := range topo.SharedTopics {
		entry := client.FleetSharedTopic{Filter: s.Filter, Credential: s.Credential}
		for _, name := range s.Clusters {
			entry.Clusters = append(entry.Clusters, string(name))
		}
		out = append(out, entry)
	}
	slices.SortFunc(out, func(a, b client.FleetSharedTopic) int { return strings.Compare(a.Filter, b.Filter) })
	return out
}

// addSharedTopics plans the shared topics. An unchanged entry gets no write, because that would end a stop.
func (f *fleetPlan) addSharedTopics() *problem {
	sent := f.in.Body.SharedTopics
	if sent == nil {
		return nil
	}
	if len(sent) > fsm.MaxSharedTopics {
		return unprocessable("body.shared_topics", fmt.Sprintf("no more than %d shared topics", fsm.MaxSharedTopics))
	}
	listed := map[string]bool{}
	for i, entry := range sent {
		place := fmt.Sprintf("shared_topics[%d]", i)
		if listed[entry.Filter] {
			return unprocessable("body."+place+".filter", "is listed twice")
		}
		listed[entry.Filter] = true
		cmd := &fsm.PutSharedTopic{Filter: entry.Filter, Credential: entry.Credential}
		for _, name := range entry.Clusters {
			cmd.Clusters = append(cmd.Clusters, fsm.ClusterName(name))
		}
		if stored := f.before.SharedTopic(entry.Filter); !cmd.Matches(stored) {
			f.steps = append(f.steps, fleetStep{place: place, command: cmd})
		} else if stored.Stopped != "" {
			f.result.Warnings = append(f.result.Warnings,
				place+`: the sharing stays stopped; "turnout topic show" says why, and "turnout topic share" starts it again`)
		}
	}
	for _, s := range f.before.SharedTopics {
		switch {
		case listed[s.Filter]:
		case f.in.Prune:
			f.steps = append(f.steps, fleetStep{place: "shared_topics", command: &fsm.RemoveSharedTopic{Filter: s.Filter}})
		default:
			f.result.Kept = append(f.result.Kept, "shared topic "+s.Filter)
		}
	}
	return nil
}
