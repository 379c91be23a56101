package retained

import (
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// writeResult lists the topics whose writes were not read back.
type writeResult struct {
	overtaken  []string // somebody has published a newer value
	dropped    []string // the broker acknowledged the write, and still has the old value or none
	unreadable []string // the channel may not read the topic, so the result is unknown
}

// storeMessages writes messages and deletions, and reads them back. before has what the broker held for these topics.
//
// A value that does not come back was either dropped, or an access rule hides it. Only a dropped value may be written
// again later, because a hidden topic may have a newer value by then. So the second write watches for its own echo.
func storeMessages(
	ctx context.Context, b Brokers, at fsm.Place, writes []Message, before map[string]Message,
) (result writeResult, _ error) {
	for _, watch := range []bool{false, true} {
		if len(writes) == 0 {
			break
		}
		r := Request{Publish: writes, watch: watch}
		for _, m := range writes {
			r.Filters = append(r.Filters, m.Topic)
		}
		stored, err := b.Exchange(ctx, at, r)
		if err != nil {
			return result, err
		}
		writes = nil
		for _, m := range r.Publish {
			switch now, exists := stored.Messages[m.Topic]; {
			case now.Payload == m.Payload:
			case exists && now.Payload != before[m.Topic].Payload:
				result.overtaken = append(result.overtaken, m.Topic)
			case !watch:
				writes = append(writes, m)
			case slices.Contains(stored.Unlisted, m.Topic), !exists && slices.Contains(stored.silent, m.Topic):
				result.unreadable = append(result.unreadable, m.Topic)
			default:
				result.dropped = append(result.dropped, m.Topic)
			}
		}
	}
	return result, nil
}
