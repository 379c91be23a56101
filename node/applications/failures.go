package applications

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// failureAlarmTime is how long an alarm stays on after the last refusal or drop.
const failureAlarmTime = 10 * time.Minute

var failuresCall = rpc.Method[rpc.None, []Failure]{Name: "applications-failures"}

// Failure counts the messages and filters of one application that one gateway refused, dropped or flagged for one reason.
type Failure struct {
	Application fsm.ApplicationID `cbor:"1,keyasint"`
	Reason      string            `cbor:"2,keyasint"`
	Dropped     bool              `cbor:"3,keyasint,omitempty"`
	Count       uint64            `cbor:"4,keyasint"`
	LastMillis  int64             `cbor:"5,keyasint"` // Unix time
	Detail      string            `cbor:"6,keyasint"`
	Remedy      string            `cbor:"7,keyasint,omitempty"`
	Flagged     bool              `cbor:"8,keyasint,omitempty"` // brokers took the messages, so it raises no alarm
}

// listLocalFailures returns the failures at this gateway, the latest first.
func (o *Overview) listLocalFailures() []Failure {
	if o.ListFailures == nil {
		return nil
	}
	list := o.ListFailures()
	slices.SortFunc(list, func(a, b Failure) int { return cmp.Compare(b.LastMillis, a.LastMillis) })
	return list
}

func (o *Overview) answerFailures(context.Context, rpc.None) ([]Failure, error) {
	return o.listLocalFailures(), nil
}

// gatherFailures adds up the failures of all gateways, for all applications or for the one with that id. It also returns
// the gateways that did not answer.
func (o *Overview) gatherFailures(
	ctx context.Context, id string,
) (found map[fsm.ApplicationID][]client.ApplicationFailure, missing []string) {
	found = map[fsm.ApplicationID][]client.ApplicationFailure{}
	for _, answer := range failuresCall.Broadcast(ctx, o.Peer, rpc.None{}) {
		if answer.Err != nil && fsm.CodeOf(answer.Err) != fsm.CodeUnsupported { // an older release remembers none
			missing = append(missing, string(answer.Gateway))
		}
		for _, f := range answer.Reply {
			if id == "" || id == hashID(f.Application) {
				found[f.Application] = addFailure(found[f.Application], f)
			}
		}
	}
	for _, list := range found {
		slices.SortFunc(list, func(a, b client.ApplicationFailure) int {
			return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Outcome, b.Outcome), cmp.Compare(a.Reason, b.Reason))
		})
	}
	return found, missing
}

func addFailure(list []client.ApplicationFailure, f Failure) []client.ApplicationFailure {
	added := client.ApplicationFailure{
		Outcome: f.nameOutcome(), Reason: f.Reason, Count: f.Count, Last: time.UnixMilli(f.LastMillis).UTC(),
		Detail: f.Detail, Remedy: f.Remedy,
	}
	i := slices.IndexFunc(list, func(other client.ApplicationFailure) bool {
		return other.Outcome == added.Outcome && other.Reason == added.Reason
	})
	if i < 0 {
		return append(list, added)
	}
	total := list[i].Count + added.Count
	if added.Last.After(list[i].Last) {
		list[i] = added
	}
	list[i].Count = total
	return list
}

func (f *Failure) nameOutcome() string {
	if f.Flagged {
		return "flagged"
	}
	if f.Dropped {
		return "dropped"
	}
	return "refused"
}

// describeFailures returns the text of the alarm for recent drops or refusals. list has the latest first. The text has
// the latest application for each reason, so that many applications with one fault hide no other fault.
func describeFailures(list []Failure, dropped bool) string {
	var latest []Failure
	others := map[string]int{}
	for _, f := range list {
		switch {
		case f.Flagged || f.Dropped != dropped || time.Since(time.UnixMilli(f.LastMillis)) > failureAlarmTime:
		case slices.ContainsFunc(latest, func(named Failure) bool { return named.Reason == f.Reason }):
			others[f.Reason]++
		default:
			latest = append(latest, f)
		}
	}
	var texts []string
	for _, f := range latest {
		who := fmt.Sprintf("application %.64q", f.Application.ClientID)
		if n := others[f.Reason]; n > 0 {
			who += fmt.Sprintf(" (and %d more)", n)
		}
		texts = append(texts, fmt.Sprintf("%s has %d %s, last: %s (%s)", who, f.Count, f.nameOutcome(), f.Detail, f.Remedy))
	}
	return joinFirst(texts)
}
