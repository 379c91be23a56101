package api

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/fanout"
	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	maxCommandBatches = 16
	// The commands of one batch that are on their way, and their payloads.
	batchWindow      = 512
	batchWindowBytes = 8 << 20
	// outcomeDelay is how long an outcome may wait for others to share a packet.
	outcomeDelay = 20 * time.Millisecond
)

// CommandPlanner is a Commander that can do dry runs.
type CommandPlanner interface {
	// PlanCommand says where a command would go, or why it would be rejected. It sends nothing.
	PlanCommand(to Target, cmd Command) client.CommandResult
}

func (a *API) registerCommandBatch() {
	o := op("send-commands", http.MethodPost, "/v1/devices:command",
		"Send a command to many devices and stream one outcome for each; if a line is wrong, nothing is sent")
	o.Description = sendCommandsDescription
	o.RequestBody = &huma.RequestBody{
		Required: true,
		Description: "The first line is {command, prefix, cluster, rate}; command is the body of send-command. " +
			"Without prefix and cluster, each further line is " +
			"{key, id, payload, payload_base64, retain, subtopic}, and needs only key",
		Content: map[string]*huma.MediaType{ndjson: {Schema: &huma.Schema{Type: huma.TypeString}}},
	}
	o.Responses = responses(ndjson, "Lines of BatchEvent: start, a result for each command, summary")
	a.huma.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[client.BatchEvent](), true, "")
	register(a, RoleOperate, o, a.sendCommandBatch)
}

type commandBatchInput struct {
	DryRun bool `query:"dry_run" doc:"true: send nothing, and say for each device where its command would go"`
}

func (a *API) sendCommandBatch(_ context.Context, in *commandBatchInput) (*stream, error) {
	if _, plans := a.opts.Commander.(CommandPlanner); in.DryRun && !plans {
		return nil, unprocessable("query.dry_run", "is not supported by this gateway")
	}
	return &stream{Body: func(ctx huma.Context) {
		r, w := humachi.Unwrap(ctx)
		if p := a.serveCommandBatch(w, r, in.DryRun); p != nil {
			writeProblem(w, r, p)
		}
	}}, nil
}

// serveCommandBatch stores the request first. So a list that is wrong or cut short sends nothing, and neither the
// client nor a proxy has to read while it writes.
func (a *API) serveCommandBatch(w http.ResponseWriter, r *http.Request, dryRun bool) *problem {
	if p := checkMediaType(r, ndjson); p != nil {
		return p
	}
	select {
	case a.commandBatches <- struct{}{}:
		defer func() { <-a.commandBatches }()
	default:
		return newProblem(http.StatusServiceUnavailable, client.CodeOverloaded,
			"too many batches of commands at once; nothing was sent").with("Retry-After", "5")
	}
	setWriteDeadline(w, time.Time{}) // a long list takes its time
	defer func() { setWriteDeadline(w, deadline(bodyTimeout)) }()
	body, p := a.spoolBody(w, r.Body)
	if p != nil {
		return p
	}
	defer body.close()
	held := a.openUpload()
	defer held.release()
	if !held.reserve(min(bodyFactor*body.size, 2*batchWindowBytes)) {
		return held.refusal
	}
	b := &commandBatch{api: a, body: body, dryRun: dryRun, id: newID()}
	if p := b.checkRequest(r.Context()); p != nil {
		return p
	}
	summary := b.streamOutcomes(r.Context(), w)
	info := infoFrom(r.Context())
	info.subject, info.lines = b.describeSelection(), summary.Commands
	info.outcome = strings.Trim(strings.TrimPrefix(fmt.Sprint(summary.Outcomes), "map"), "[]")
	if dryRun {
		info.outcome = "dry_run"
	}
	return nil
}

// streamOutcomes runs the batch. If the client leaves or the gateway stops, only the commands on their way finish.
func (b *commandBatch) streamOutcomes(ctx context.Context, w http.ResponseWriter) client.BatchSummary {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(b.api.life, stop)()
	w.Header().Set("Content-Type", ndjson)
	w.Header().Set("X-Accel-Buffering", "no")
	buffer := bufio.NewWriterSize(flushingWriter{w, stop}, 32<<10)
	defer buffer.Flush()
	enc := json.NewEncoder(buffer) // its errors are those of flushingWriter, which stops the batch
	enc.SetEscapeHTML(false)
	_ = enc.Encode(client.BatchEvent{Start: &client.BatchStart{Commands: b.total, DryRun: b.dryRun}})

	limits := fanout.Limits{Jobs: batchWindow, Bytes: batchWindowBytes}
	if !b.dryRun {
		limits.PerSecond = int(b.Rate)
	}
	var unread *problem
	results := fanout.Run(ctx, func(yield func(fanout.Job[client.BatchResult]) bool) {
		unread = b.eachCommand(ctx, func(c batchCommand) bool {
			send := func() client.BatchResult { return b.sendCommand(ctx, c) }
			return yield(fanout.Job[client.BatchResult]{Key: string(c.key), Bytes: c.payloadBytes(), Run: send})
		})
	}, limits)

	summary, flush := client.BatchSummary{Outcomes: map[string]int{}}, time.Tick(outcomeDelay)
	for results != nil {
		select {
		case <-flush:
			_ = buffer.Flush()
		case r, ok := <-results:
			if !ok {
				results = nil
				break
			}
			countResult(&summary, &r)
			_ = enc.Encode(client.BatchEvent{Result: &r})
		}
	}
	if unread != nil {
		summary.Stopped = unread.Detail
	} else if ctx.Err() != nil {
		summary.Stopped = "the gateway is stopping"
	}
	_ = enc.Encode(client.BatchEvent{Summary: &summary})
	return summary
}

func countResult(s *client.BatchSummary, r *client.BatchResult) {
	s.Commands++
	s.Outcomes[r.Outcome]++
	if r.Repeated {
		s.Repeated++
	}
	if r.Reply != nil {
		s.Replies++
	}
}

// sendCommand turns the HTTP errors of a single command into the outcome rejected.
func (b *commandBatch) sendCommand(ctx context.Context, c batchCommand) client.BatchResult {
	out, source := client.BatchResult{Key: string(c.key), Line: c.line}, IDOfCaller
	if c.ID == "" {
		c.ID, source = b.id+"-"+strconv.Itoa(c.number), IDOfBatch
	}
	out.ID, out.Outcome = c.ID, client.OutcomeRejected
	to, p := b.api.target(c.key)
	if p != nil {
		out.Detail = "the device has no cluster"
		return out
	}
	cmd, p := parseCommand(&c.Command, &to.Cluster.Spec.Channel, "body")
	cmd.IDSource = source
	switch {
	case p != nil: // checkRequest has seen to all but the size
		out.Cluster, out.Detail = string(to.Cluster.Name), "the payload is larger than the channel takes"
	case b.dryRun:
		out.CommandResult = b.api.opts.Commander.(CommandPlanner).PlanCommand(to, cmd)
	default:
		out.CommandResult = b.api.opts.Commander.Send(ctx, to, cmd)
	}
	return out
}

// batchCommand is the command of a batch for one device.
type batchCommand struct {
	client.Command
	key    fsm.DeviceKey
	number int // from 1
	line   int // 0 without a list
}

func (c *batchCommand) payloadBytes() int {
	if c.Payload != nil {
		return len(*c.Payload)
	}
	return len(*c.PayloadBase64)
}

// flushingWriter sends each write at once. The client has bodyTimeout to take it.
type flushingWriter struct {
	w      http.ResponseWriter
	failed func()
}

func (f flushingWriter) Write(b []byte) (int, error) {
	setWriteDeadline(f.w, deadline(bodyTimeout))
	defer setWriteDeadline(f.w, time.Time{})
	n, err := f.w.Write(b)
	if err == nil {
		err = http.NewResponseController(f.w).Flush()
	}
	if err != nil {
		f.failed()
	}
	return n, err
}

const sendCommandsDescription = `Request and answer are lines of JSON. In Go, use client.SendCommands. This request:

    {"command":{"payload":"unlock"}}
    {"key":"meter-1"}

gets this answer:

    {"start":{"commands":1}}
    {"result":{"key":"meter-1","line":2,"id":"...","outcome":"accepted","cluster":"west","node":"w1"}}
    {"summary":{"commands":1,"outcomes":{"accepted":1}}}

Commands to one device need different IDs, or none. They are sent one at a time, whatever their outcomes, and arrive in
order, except that an "unknown" one may arrive late. A gateway that shuts down sets "stopped" in the summary, and has
sent only the commands with a result. If the stream ends without a summary, others may have been sent too.

A gateway runs 16 batches at once, and then answers 503 with Retry-After. It stores the list in its data directory, and
answers 413 beyond 1 GiB. A batch has up to 512 commands or 8 MiB under way, including those that wait for replies.`
