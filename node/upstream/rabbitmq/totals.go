package rabbitmq

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/node/upstream/internal/census"
)

// checkTimeout keeps slow totals from using up the time of the last page.
const checkTimeout = 30 * time.Second

// overview is the part of GET /overview that says what the lists should have.
type overview struct {
	Totals        struct{ Connections, Queues json.Number } `json:"object_totals"`
	StatsDisabled bool                                      `json:"disable_stats"`
}

// checkTotals says what RabbitMQ has left out of its lists without an error. It looks twice before it warns, because a
// client that reconnects can be in both totals and not in the list.
func (d *restAPI) checkTotals(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	warnings := d.compareTotals(ctx)
	if len(warnings) > 0 {
		if again := d.compareTotals(ctx); ctx.Err() == nil {
			return again
		}
	}
	return warnings
}

// compareTotals reads the totals both before and after the lengths of the lists, because clients come and go.
func (d *restAPI) compareTotals(ctx context.Context) (warnings []string) {
	const overviewPath = "/overview?columns=object_totals,disable_stats"
	var before, after overview
	var connections, queues struct {
		Count json.Number `json:"total_count"`
	}
	err := cmp.Or(
		d.readJSON(ctx, overviewPath, &before),
		d.readJSON(ctx, "/connections?columns=name&page_size=1&page=1", &connections),
		d.readJSON(ctx, "/queues?columns=name&page_size=1&page=1", &queues),
		d.readJSON(ctx, overviewPath, &after),
	)
	compare := func(things string, visible, before, after json.Number, consequence string) {
		listed := census.ParseCount(visible)
		total, short := census.FindShortfall(listed, census.ParseCount(before), census.ParseCount(after))
		if listed == census.Unknown || total == census.Unknown {
			warnings = append(warnings, census.DescribeUnknown(things, err))
		} else if short {
			warnings = append(warnings,
				fmt.Sprintf("RabbitMQ lists only %d of its %d %s, so %s", listed, total, things, consequence))
		}
	}
	compare("connections", connections.Count, before.Totals.Connections, after.Totals.Connections,
		"connected clients may be missing; check that the user has the tag monitoring, and adopt again")
	compare("queues", queues.Count, before.Totals.Queues, after.Totals.Queues, "offline sessions may be missing; "+
		"give the user a permission in each virtual host (an empty one is enough), and adopt again")
	if before.StatsDisabled || after.StatsDisabled {
		warnings = append(warnings, "RabbitMQ's statistics are disabled, so it does not list connected clients; turn off "+
			"management.disable_stats and management_agent.disable_metrics_collector, and adopt again")
	}
	if d.lacksMonitoringTag(ctx) {
		warnings = append(warnings, "the user lacks the tag monitoring, so RabbitMQ hides the connections of other users; "+
			"give it the tag, and adopt again")
	}
	return warnings
}

// lacksMonitoringTag finds what the totals cannot show: for such a user, they too leave out the hidden connections.
func (d *restAPI) lacksMonitoringTag(ctx context.Context) bool {
	var user struct{ Tags json.RawMessage } // an array, or in old versions a string
	return d.readJSON(ctx, "/whoami", &user) == nil && user.Tags != nil &&
		!bytes.Contains(user.Tags, []byte("monitoring")) && !bytes.Contains(user.Tags, []byte("administrator"))
}

func (d *restAPI) readJSON(ctx context.Context, path string, out any) error {
	res, err := d.api.GetList(ctx, path)
	return cmp.Or(err, res.Decode(out))
}
