package api

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Freshness tells how new the tables of this gateway are, and makes them new enough.
type Freshness interface {
	// Barrier returns once the tables hold everything that any gateway acknowledged before the call; they are at index or later then.
	Barrier(ctx context.Context) (index uint64, err error)
	// LeaderContact is the time since the leader was heard: 0 on the leader, negative for never.
	LeaderContact() time.Duration
}

// Headers of answers that are read from the tables.
const (
	headerIndex   = "Turnout-Index"
	headerContact = "Turnout-Leader-Contact"
)

// The consistencies.
const (
	consistencyLocal  = "local"
	consistencyStrong = "strong"
)

// strongWait bounds how long a strong read waits for the leader and for the local tables.
const strongWait = 15 * time.Second

// catchUp waits until the tables have every write that was acknowledged before the call.
func (a *API) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, strongWait)
	defer cancel()
	_, err := a.opts.Freshness.Barrier(ctx)
	return err
}

// readsTables marks the operations that answer from the tables, among an operation's metadata.
const readsTables = "reads-tables"

// read describes an operation that answers from the tables: it takes a consistency, and its answers say how new they are.
func read(id, path, summary string) huma.Operation {
	op := get(id, path, summary)
	op.Metadata = map[string]any{readsTables: true}
	return op
}

// describeRead adds to the document what a read of the tables takes and gives.
func describeRead(op *huma.Operation) {
	op.Parameters = append(op.Parameters, &huma.Param{
		Name: "consistency", In: "query",
		Description: "local: the data that this gateway has, without a leader. strong: includes every write that was acknowledged before the request; " +
			"each such read adds an entry to the log, and fails with 503 without a leader",
		Schema: &huma.Schema{Type: huma.TypeString, Enum: []any{consistencyLocal, consistencyStrong}, Default: consistencyLocal},
	})
	if op.Responses["200"] == nil {
		op.Responses["200"] = &huma.Response{Description: "OK"}
	}
	op.Responses["200"].Headers = map[string]*huma.Param{
		headerIndex:   {Description: "Raft index; the answer is at least as new", Schema: &huma.Schema{Type: huma.TypeInteger, Format: "int64"}},
		headerContact: {Description: "Seconds since the last contact with the leader: 0 on the leader; missing if there never was one", Schema: &huma.Schema{Type: huma.TypeNumber}},
	}
}

// readTables makes the tables as new as the request asks, and says how new they are. It runs behind authorize.
func (a *API) readTables(ctx huma.Context, next func(huma.Context)) {
	r, w := humachi.Unwrap(ctx)
	q := r.URL.Query()
	if q.Has("consistency") {
		switch q.Get("consistency") {
		case consistencyLocal:
		case consistencyStrong:
			if a.catchUp(r.Context()) != nil {
				writeProblem(w, r, newProblem(http.StatusServiceUnavailable, client.CodeNoLeader,
					"no leader confirmed in time that this gateway has every acknowledged write; without consistency=strong, the gateway answers with the data that it has").with("Retry-After", "1"))
				return
			}
		default:
			writeProblem(w, r, badRequest("query.consistency", "must be local or strong"))
			return
		}
		q.Del("consistency") // huma knows the parameters of the operation's own input alone
		r.URL.RawQuery = q.Encode()
	}
	// Contact first: the tables may be newer than it says, never older.
	if contact := a.opts.Freshness.LeaderContact(); contact >= 0 {
		w.Header().Set(headerContact, strconv.FormatFloat(contact.Seconds(), 'f', 3, 64))
	}
	w.Header().Set(headerIndex, strconv.FormatUint(a.tables.Index(), 10))
	next(ctx)
}
