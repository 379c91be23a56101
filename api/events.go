package api

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humachi"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Events follows what happens at all gateways.
type Events interface {
	// FollowEvents calls send until ctx ends or send fails. Each event has the position after it as its ID. Without events, send learns the position:
	// first when all gateways have been asked, then at least every EventHeartbeat. While send takes its time, gateways forget old events and say so.
	FollowEvents(ctx context.Context, q EventQuery, send func(events []client.Event, position string) error)
}

// EventQuery chooses events. Zero fields match all.
type EventQuery struct {
	ConnectionQuery // without Event, Since and Limit

	Types   []string
	Gateway string        // id or name
	After   EventPosition // nil: from now on
}

// Bounds of streams of events.
const (
	maxEventStreams = 64
	// EventHeartbeat is how often a stream without events sends something, so that proxies keep it open.
	EventHeartbeat = 15 * time.Second
	// eventsTimeout is how long a reader may take for one batch of events.
	eventsTimeout = time.Minute
	// tokenCheck is how often a stream looks whether its token is still valid.
	tokenCheck = time.Second

	eventStream = "text/event-stream"
	eventsPath  = "/v1/events"
)

func (a *API) registerEvents() {
	op := get("follow-events", eventsPath, "Follow what happens at all gateways, as server-sent events")
	op.Description = eventsDescription
	op.Responses = map[string]*huma.Response{"200": {
		Description: "Server-sent events",
		Content:     map[string]*huma.MediaType{eventStream: {Schema: a.huma.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[client.Event](), true, "")}},
	}}
	register(a, RoleRead, op, a.followEvents)
}

type followEventsInput struct {
	Type        string `query:"type" doc:"Types, separated by commas: refused, connected, ended, change, node, cluster, alarm, gateway" example:"refused,alarm"`
	Device      string `query:"device" doc:"Device key or client identifier"`
	Reason      string `query:"reason" doc:"Only with this reason"`
	Username    string `query:"username" doc:"Only with this user name"`
	Source      string `query:"source" doc:"Address such as 192.0.2.7, or network such as 192.0.2.0/24"`
	Cluster     string `query:"cluster" doc:"Name of the broker cluster"`
	Gateway     string `query:"gateway" doc:"Id or name of the gateway that saw it"`
	After       string `query:"after" doc:"ID of the last event that was received; goes on after it. Last-Event-ID does the same"`
	LastEventID string `header:"Last-Event-ID" doc:"ID of the last event that was received. It counts more than after"`
}

func (in *followEventsInput) query() (q EventQuery, p *problem) {
	same := ConnectionParams{Device: in.Device, Reason: in.Reason, Username: in.Username, Source: in.Source, Cluster: in.Cluster}
	if q.ConnectionQuery, p = same.query(0); p != nil {
		return q, p
	}
	q.Gateway = in.Gateway
	if in.Type != "" {
		q.Types = strings.Split(in.Type, ",")
	}
	for _, t := range q.Types {
		if !slices.Contains(client.EventTypes, t) {
			return q, unprocessable("query.type", "must be one or more of "+strings.Join(client.EventTypes, ", "))
		}
	}
	where, id := "header.Last-Event-ID", in.LastEventID
	if id == "" {
		where, id = "query.after", in.After
	}
	if id == "" {
		return q, nil
	}
	var err error
	if q.After, err = ParseEventPosition(id); err != nil {
		return q, unprocessable(where, err.Error())
	}
	return q, nil
}

func (a *API) followEvents(_ context.Context, in *followEventsInput) (*stream, error) {
	q, p := in.query()
	if p != nil {
		return nil, p
	}
	return &stream{Body: func(ctx huma.Context) {
		r, w := humachi.Unwrap(ctx)
		select {
		case a.eventStreams <- struct{}{}:
			defer func() { <-a.eventStreams }()
		default:
			writeProblem(w, r, newProblem(http.StatusServiceUnavailable, client.CodeOverloaded, "too many streams of events at once").with("Retry-After", "5"))
			return
		}
		w.Header().Set("Content-Type", eventStream)
		w.Header().Set("X-Accel-Buffering", "no") // or nginx would keep events back
		w.WriteHeader(http.StatusOK)
		if r.Method == http.MethodHead || a.opts.Events == nil {
			return
		}
		life, cancel := context.WithCancel(ctx.Context())
		defer cancel()
		defer context.AfterFunc(a.life, cancel)()
		presented, _ := presentedToken(r.Header)
		go a.endWithToken(life, cancel, presented)
		if sendEvents(w, nil, "") == nil {
			a.opts.Events.FollowEvents(life, q, func(events []client.Event, position string) error { return sendEvents(w, events, position) })
		}
	}}, nil
}

// endWithToken ends a stream when its token is revoked or expires, or gets another role or other clusters. ctx is
// derived from that of the request.
func (a *API) endWithToken(ctx context.Context, end context.CancelFunc, presented string) {
	if a.tokens.Load() == nil {
		return
	}
	tick := time.NewTicker(tokenCheck)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if _, current := a.identifyCaller(presented); !reflect.DeepEqual(current, infoFrom(ctx).grants) {
			end()
			return
		}
	}
}

// sendEvents writes events in the form of the HTML standard, section 9.2. Without any it writes a comment, and the position alone.
func sendEvents(w http.ResponseWriter, events []client.Event, position string) error {
	setWriteDeadline(w, deadline(eventsTimeout))
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	for i := range events {
		e := events[i]
		b.WriteString("id: " + e.ID + "\nevent: " + e.Type + "\ndata: ")
		e.ID = ""
		if err := enc.Encode(&e); err != nil { // ends the line
			return err
		}
		b.WriteByte('\n')
	}
	if len(events) == 0 {
		b.WriteString(":\n")
		if position != "" {
			b.WriteString("id: " + position + "\n")
		}
		b.WriteByte('\n')
	}
	if _, err := w.Write(b.Bytes()); err != nil {
		return err
	}
	return http.NewResponseController(w).Flush()
}

const eventsDescription = "The data of each server-sent event is an Event in JSON, of one of these types:\n\n" +
	"- `refused`, `connected` and `ended` have the fields of `/v1/connections`.\n" +
	"- `change` has an item of `/v1/changes`. A change of many devices may come several times as it " +
	"grows.\n" +
	"- `node` has the `state` `added`, `removed`, `up`, `down`, `suspect`, `evacuating`, `draining` " +
	"or `undrained`. `failing` and `serving` say whether one `gateway` can use the node.\n" +
	"- `cluster` says that the devices went to the `standby`, or are `back`.\n" +
	"- `alarm` is `on` or `off`, with its name in `reason` and its text in `cause`.\n" +
	"- `gateway` says that one has `joined` or `left`, is `missing`, or is `back`.\n" +
	"- `missed` says that events are lost. `count`, if known, is their number before filtering.\n\n" +
	"`missed` and a gateway's `missing` and `back` pass every filter. There is no order between " +
	"gateways. To resume at any gateway, send the last `id` as `Last-Event-ID`; events may then " +
	"repeat. A gateway keeps its last 65,536 events or 16 MiB while a stream is open, and for 5 " +
	"minutes longer.\n\n" +
	"A gateway serves 64 streams, apart from its other request limits, and answers 503 to more. A " +
	"stream sends at least a comment every 15 s. It ends when the reader takes nothing for a minute, " +
	"its token is revoked, or the gateway stops."
