package vernemq

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/internal/census"
)

// readTotals reads /status.json, which is outside the root of the API.
func (d *restAPI) readTotals(ctx context.Context, raw string) (census.Totals, error) {
	var reply []map[fsm.NodeName]struct {
		Online  *int                    `json:"num_online"`
		Offline *int                    `json:"num_offline"`
		Members []map[fsm.NodeName]bool `json:"mystatus"` // also those that did not answer
	}
	url := strings.TrimSuffix(d.api.URL(raw, ""), d.api.Root) + "/status.json"
	res, err := d.api.HTTP.Do(ctx, &d.api.Spec, http.MethodGet, url, nil)
	if err := cmp.Or(err, res.Decode(&reply)); err != nil {
		return nil, err
	}
	totals := census.Totals{}
	addMember := func(name fsm.NodeName) {
		if _, ok := totals[name]; !ok {
			totals[name] = census.Unknown
		}
	}
	for _, nodes := range reply {
		for name, node := range nodes {
			addMember(name)
			if node.Online != nil && node.Offline != nil {
				totals[name] = *node.Online + *node.Offline
			}
			for _, members := range node.Members {
				for member := range members {
					addMember(member)
				}
			}
		}
	}
	return totals, nil
}
