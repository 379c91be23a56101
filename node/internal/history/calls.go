package history

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

const (
	neighbours = 2 // running gateways whose journals a gateway copies
	maxCopies  = 8 // leaves room for those of gateways that are gone
	copyPause  = 5 * time.Second
)

var journalCall = rpc.Method[journalRequest, journalReply]{Name: "alarm-history"}

type journalRequest struct {
	CopyOf string `cbor:"1,keyasint,omitempty"` // empty: the gateway's own journal
	Have   int64  `cbor:"2,keyasint,omitempty"` // Updated of the caller's copy
}

type journalReply struct {
	Journal *journal         `cbor:"1,keyasint,omitempty"` // nil if there is none, or the caller's copy will do
	Copies  map[string]int64 `cbor:"2,keyasint,omitempty"` // Updated, by gateway
	Unsaved bool             `cbor:"3,keyasint,omitempty"`
}

func (r *Recorder) answerJournal(ctx context.Context, q journalRequest) (journalReply, error) {
	select {
	case <-r.loaded:
	case <-ctx.Done():
		return journalReply{}, ctx.Err()
	case <-time.After(time.Second):
		return journalReply{}, fsm.NewError(fsm.CodeUnknown, "", "the gateway has not read its alarm history yet")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	out := journalReply{Copies: map[string]int64{}, Unsaved: r.unsaved || r.stalled}
	for _, c := range r.copies {
		if c != nil {
			if out.Copies[c.Gateway] = c.Updated; c.Gateway == q.CopyOf {
				out.Journal = c
			}
		}
	}
	if q.CopyOf == "" && r.own.isNewerThan(q.Have) {
		out.Journal = r.own.clone()
	}
	return out, nil
}

// copyNeighbours keeps copies of the journals of the running gateways that follow this one in the roster.
func (r *Recorder) copyNeighbours(ctx context.Context) {
	for sleep.Round(ctx, copyPause) {
		own, _ := r.answerJournal(ctx, journalRequest{})
		if own.Journal == nil || !r.opts.Active() {
			continue
		}
		self, ids := fsm.GatewayID(own.Journal.Gateway), r.opts.Gateways.Known()
		at, _ := slices.BinarySearch(ids, self)
		ids = slices.DeleteFunc(slices.Concat(ids[at:], ids[:at]), func(id fsm.GatewayID) bool {
			return id == self || !r.opts.Gateways.Alive(id)
		})
		for _, id := range ids[:min(len(ids), neighbours)] {
			reply, err := journalCall.Ask(ctx, r.opts.Gateways, id, journalRequest{Have: own.Copies[string(id)]})
			if err == nil && reply.Journal != nil {
				r.keepCopy(reply.Journal)
			}
		}
	}
}

// keepCopy puts a journal into its gateway's slot, else into a free one, else into that of the oldest copy.
func (r *Recorder) keepCopy(j *journal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	slot := 0
	for i, c := range r.copies {
		if c != nil && c.Gateway == j.Gateway {
			slot = i
			break
		}
		if r.copies[slot] != nil && (c == nil || c.Updated < r.copies[slot].Updated) {
			slot = i
		}
	}
	r.copies[slot] = j
}

// ListPastProblems implements api.AlarmHistory.
func (r *Recorder) ListPastProblems(ctx context.Context, from, to time.Time) client.AlarmHistory {
	answers, missing := journalCall.AskAll(ctx, r.opts.Gateways, journalRequest{})
	if own, _ := r.answerJournal(ctx, journalRequest{}); own.Journal != nil { // the roster may lack this gateway
		answers = append(answers, rpc.Answer[journalReply]{Gateway: fsm.GatewayID(own.Journal.Gateway), Reply: own})
	}
	var sources []source
	var unsaved []string
	answered := map[string]bool{}
	for _, a := range answers {
		if j := a.Reply.Journal; j != nil && !answered[j.Gateway] {
			answered[j.Gateway], sources = true, append(sources, source{journal: j, live: true})
			if a.Reply.Unsaved {
				unsaved = append(unsaved, j.Name)
			}
		}
	}
	copies, failed := r.fetchCopies(ctx, answers, answered)
	for _, c := range copies {
		if j := c.Reply.Journal; j != nil {
			sources = append(sources, source{journal: j, removed: !slices.Contains(missing, c.Gateway)})
		}
	}
	out := mergeJournals(sources, period{from.UnixMilli(), to.UnixMilli()}, time.Now().UnixMilli())
	missing = append(missing, failed...)
	slices.Sort(missing)
	out.Unsaved, out.Coverage = unsaved, rpc.Coverage(slices.Compact(missing))
	return out
}

// fetchCopies gets the newest copy of each journal whose own gateway has not answered.
func (r *Recorder) fetchCopies(
	ctx context.Context, answers []rpc.Answer[journalReply], answered map[string]bool,
) (_ []rpc.Answer[journalReply], failed []fsm.GatewayID) {
	holders, newest := map[fsm.GatewayID]fsm.GatewayID{}, map[string]int64{}
	for _, a := range answers {
		for id, updated := range a.Reply.Copies {
			if !answered[id] && updated > newest[id] {
				holders[fsm.GatewayID(id)], newest[id] = a.Gateway, updated
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	ask := func(ctx context.Context, id fsm.GatewayID) (journalReply, error) {
		return journalCall.Ask(ctx, r.opts.Gateways, holders[id], journalRequest{CopyOf: string(id)})
	}
	return rpc.Split(rpc.Gather(ctx, slices.Sorted(maps.Keys(holders)), rpc.MaxAtOnce, ask))
}
