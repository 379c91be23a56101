package emqx

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// rebalanceStatus is the part of GET /load_rebalance/global_status that names the nodes which lose devices.
type rebalanceStatus struct {
	Evacuations []struct {
		Node fsm.NodeName `json:"node"`
	} `json:"evacuations"`
	Purges []struct {
		Node fsm.NodeName `json:"node"`
	} `json:"purges"`
	Rebalances []struct {
		Donors []fsm.NodeName `json:"donors"`
	} `json:"rebalances"`
}

// markEvacuating marks the running members that EMQX moves devices away from: by an evacuation, a purge or a
// rebalancing. GET /nodes shows them as running. If the question fails, they stay as they are stored, or their devices
// would return in the middle of it.
func (d restAPI) markEvacuating(ctx context.Context, raw string, members []driver.Member, stored []fsm.Node) {
	leaving, known := d.listEvacuating(ctx, raw)
	for i := range members {
		m := &members[i]
		if !known {
			leaving[m.Name] = slices.ContainsFunc(stored, func(n fsm.Node) bool { return n.Name == m.Name && n.State == fsm.NodeEvacuating })
		}
		if m.State == fsm.NodeUp && leaving[m.Name] {
			m.State = fsm.NodeEvacuating
		}
	}
}

// listEvacuating returns the nodes that EMQX moves devices away from. known is false when the API did not answer.
// Editions without this feature answer 404, and a key that may not ask gets 403: then there are none.
func (d restAPI) listEvacuating(ctx context.Context, raw string) (leaving map[fsm.NodeName]bool, known bool) {
	leaving = map[fsm.NodeName]bool{}
	a, err := d.sendRequest(ctx, raw, http.MethodGet, "/load_rebalance/global_status", nil)
	switch {
	case err != nil, a.Status >= 500:
		return leaving, false
	case a.Status != http.StatusOK:
		return leaving, true
	}
	var status rebalanceStatus
	if json.Unmarshal(a.Body, &status) != nil {
		return leaving, false
	}
	for _, e := range append(status.Evacuations, status.Purges...) {
		leaving[e.Node] = true
	}
	for _, r := range status.Rebalances {
		for _, name := range r.Donors {
			leaving[name] = true
		}
	}
	return leaving, true
}
