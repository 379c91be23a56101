package api

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Tracer shows the packets of one client at all gateways.
type Tracer interface {
	// Trace runs until ctx ends, then sends the last lines and closes the channel. The caller must read all of it.
	// Trace fails only if too many traces are running.
	Trace(ctx context.Context, q TraceQuery) (<-chan []client.TraceLine, error)
}

// TraceQuery chooses what a trace shows.
type TraceQuery struct {
	Key      fsm.DeviceKey // or the client identifier of an application
	Payloads bool
	// Clusters, unless nil, hides all connections except those of these clusters' devices. Two tenants can share a key.
	Clusters []fsm.ClusterName
}

const (
	tracePath = "/v1/devices/{key}/trace"
	// maxTracesOfToken leaves some of the fleet's traces to other users.
	maxTracesOfToken = 4
)

func (a *API) registerTrace() {
	op := get("trace-device", tracePath, "Follow the MQTT packets of one device or application")
	op.Description = "Each line is a TraceLine, or empty. If the last one is not of the kind `end`, the stream broke " +
		"off. Passwords and authentication data never appear: the gateway that has the connection removes" +
		" them. Texts are cut at 1 KiB, and a topic beyond 8 KiB is left out. A trace follows up to 32 " +
		"connections of the key on each gateway."
	op.Metadata = map[string]any{leavesAudit: true}
	schema := a.huma.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[client.TraceLine](), true, "")
	op.Responses = map[string]*huma.Response{
		"200": {Description: "Lines of JSON", Content: map[string]*huma.MediaType{ndjson: {Schema: schema}}},
	}
	register(a, RoleOperate, op, a.traceDevice)
}

type traceInput struct {
	DevicePath
	Payloads bool   `query:"payloads" doc:"Also show payloads; needs the role admin"`
	Duration string `query:"duration" default:"10m" doc:"When the trace ends; at most 1h"`
}

func (a *API) traceDevice(ctx context.Context, in *traceInput) (*stream, error) {
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	duration, err := time.ParseDuration(in.Duration)
	if err != nil || duration <= 0 || duration > client.MaxTraceDuration {
		return nil, unprocessable("query.duration", "must be a duration up to 1h, such as 30s or 10m")
	}
	q := TraceQuery{Key: key, Payloads: in.Payloads, Clusters: scopeFrom(ctx)}
	if q.Payloads {
		var allowed bool
		if q.Clusters, allowed = scopeForRole(ctx, RoleAdmin); !allowed {
			return nil, newProblem(http.StatusForbidden, client.CodeForbidden, "payloads need the role admin")
		}
	}
	if err := a.checkDeviceRole(ctx, in.Key, q.Clusters); err != nil {
		return nil, err
	}
	return &stream{Body: func(ctx huma.Context) {
		r, w := humachi.Unwrap(ctx)
		w.Header().Set("Content-Type", ndjson)
		w.Header().Set("X-Accel-Buffering", "no") // or nginx would keep lines back
		if r.Method == http.MethodHead || a.opts.Tracer == nil {
			return
		}
		if err := a.serveTrace(w, r, q, duration); err != nil {
			p := newProblem(http.StatusServiceUnavailable, client.CodeOverloaded, err.Error())
			writeProblem(w, r, p.with("Retry-After", "5"))
		}
	}}, nil
}

// serveTrace returns an error, and writes nothing, if too many traces are running.
func (a *API) serveTrace(w http.ResponseWriter, r *http.Request, q TraceQuery, duration time.Duration) error {
	info := infoFrom(r.Context())
	reading, cancel := context.WithCancel(r.Context())
	defer cancel()
	if err := a.traces.add(info, cancel); err != nil {
		return err
	}
	defer a.traces.remove(info)
	defer context.AfterFunc(a.life, cancel)()
	running, stop := context.WithTimeout(reading, duration)
	defer stop()
	batches, err := a.opts.Tracer.Trace(running, q)
	if err != nil {
		return err
	}
	presented, _ := presentedToken(r.Header)
	go a.endWithToken(reading, cancel, presented)

	if info.outcome = "trace_started"; q.Payloads {
		info.outcome = "trace_started_with_payloads"
	}
	a.auditLine(r, info, tracePath, http.StatusOK) // the usual line comes only at the end
	info.outcome = "trace_ended"

	for open := true; open; {
		var lines []client.TraceLine
		select {
		case lines, open = <-batches:
		case <-time.After(EventHeartbeat):
		}
		for i := range lines {
			lines[i].Text = scope(q.Clusters).hideDestination(lines[i].Text)
		}
		if !open {
			lines = []client.TraceLine{{Time: time.Now().UTC(), Kind: client.TraceEnd, Text: "the time is up"}}
		}
		if reading.Err() == nil && sendTraceLines(w, lines) == nil {
			info.lines += len(lines)
		} else {
			cancel()
		}
	}
	return nil
}

// sendTraceLines writes an empty line if there are none, so that proxies keep the stream open.
func sendTraceLines(w http.ResponseWriter, lines []client.TraceLine) error {
	setWriteDeadline(w, deadline(eventsTimeout))
	if len(lines) == 0 {
		_, _ = io.WriteString(w, "\n") // Flush fails too
	}
	enc := json.NewEncoder(w)
	for i := range lines {
		if err := enc.Encode(&lines[i]); err != nil {
			return err
		}
	}
	return http.NewResponseController(w).Flush()
}

// runningTraces has the traces that this gateway sends, with the functions that break them off.
type runningTraces struct {
	mu      sync.Mutex
	cancels map[*requestInfo]context.CancelFunc
}

// add refuses a trace whose token has too many.
func (t *runningTraces) add(info *requestInfo, cancel context.CancelFunc) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	same := 0
	for other := range t.cancels {
		if info.token != "" && other.token == info.token {
			same++
		}
	}
	if same >= maxTracesOfToken {
		return fmt.Errorf("too many traces are running: one token may have %d", maxTracesOfToken)
	}
	if t.cancels == nil {
		t.cancels = map[*requestInfo]context.CancelFunc{}
	}
	t.cancels[info] = cancel
	return nil
}

func (t *runningTraces) remove(info *requestInfo) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.cancels, info)
}

// EndTraces breaks off the running traces. In an upgrade, their clients then connect to the successor.
func (a *API) EndTraces() {
	a.traces.mu.Lock()
	defer a.traces.mu.Unlock()
	for _, cancel := range a.traces.cancels {
		cancel()
	}
}
