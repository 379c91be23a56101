package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// EventTypes are the types of events that can be asked for.
var EventTypes = []string{"refused", "connected", "ended", "change", "node", "cluster", "alarm", "gateway"}

// Event is something that happened in the fleet. Which fields it has depends on its type:
//   - refused, connected, ended: a device, as in [Connection];
//   - change: Change is an entry of the history of changes;
//   - node: State of a broker node: added, removed, up, down, suspect, evacuating, draining, undrained, or failing and serving as Gateway sees it;
//   - alarm: State on or off, Reason the name of the alarm;
//   - gateway: State joined, left, missing (its events are not in the stream) or back;
//   - missed: Count events of Gateway are not in the stream, 0 if nobody knows how many.
type Event struct {
	ID          string              `json:"id,omitempty" doc:"Where to go on after this event"`
	Type        string              `json:"type" enum:"refused,connected,ended,change,node,alarm,gateway,missed" doc:"Kind of the event"`
	Time        time.Time           `json:"time" doc:"By the gateway's clock"`
	State       string              `json:"state,omitempty" doc:"New state of the node, alarm or gateway"`
	Reason      string              `json:"reason,omitempty" doc:"One of a fixed set"`
	Cause       string              `json:"cause,omitempty" doc:"The reason in words"`
	Count       uint64              `json:"count,omitempty" doc:"Number of events that this one stands for; with the type missed, 0 if unknown"`
	Key         string              `json:"key,omitempty" doc:"Device key"`
	ClientID    string              `json:"client_id,omitempty" doc:"MQTT client identifier"`
	Username    string              `json:"username,omitempty" doc:"MQTT user name"`
	Remote      string              `json:"remote,omitempty" doc:"Address of the device"`
	Listener    string              `json:"listener,omitempty" doc:"Name of the listener"`
	Protocol    string              `json:"protocol,omitempty" doc:"Version of MQTT"`
	Cluster     string              `json:"cluster,omitempty" doc:"Name of the cluster"`
	Node        string              `json:"node,omitempty" doc:"Name of the node"`
	Attempts    []ConnectionAttempt `json:"attempts,omitempty" doc:"Nodes that did not accept the device, in order"`
	Change      *Change             `json:"change,omitempty"`
	Gateway     string              `json:"gateway,omitempty" doc:"Id of the gateway"`
	GatewayName string              `json:"gateway_name,omitempty" doc:"Name of the gateway"`
}

// EventQuery chooses events. Zero fields match all. Events of the types gateway (missing, back) and missed always come.
type EventQuery struct {
	Types    []string
	Device   string // device key or client identifier
	Reason   string
	Username string
	Source   string // address or network
	Cluster  string
	Gateway  string // id or name of the gateway that saw it
	After    string // ID of the last event that was received; empty: from now on
	// Interrupted is told when the stream broke off, before the client connects again; may be nil.
	Interrupted func(error)
}

func (q *EventQuery) values() url.Values {
	return filters(map[string]string{
		"type": strings.Join(q.Types, ","), "device": q.Device, "reason": q.Reason, "username": q.Username, "source": q.Source, "cluster": q.Cluster, "gateway": q.Gateway,
	}, 0, 0)
}

// Bounds of a stream of events.
const (
	maxEventLine = 1 << 20
	// eventSilence is how long a stream may be silent. Gateways send something every 15 s.
	eventSilence   = time.Minute
	firstEventWait = time.Second // before the client connects again; it doubles up to lastEventWait
	lastEventWait  = 30 * time.Second
)

// FollowEvents calls f for every event of the fleet until ctx ends or f returns an error. When the stream breaks off, it connects again and goes on after
// the last event. It returns when the gateway refuses the request, nil after ctx has ended.
func (c *Client) FollowEvents(ctx context.Context, q EventQuery, f func(Event) error) error {
	wait, connected := firstEventWait, false
	for {
		began := time.Now()
		received, err := c.followOnce(ctx, &q, f)
		connected = connected || received
		var refused *Problem
		var stop *stopError
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.As(err, &stop):
			return stop.error
		case !connected, errors.As(err, &refused) && refused.Status/100 == 4:
			return err
		}
		if q.Interrupted != nil {
			q.Interrupted(err)
		}
		if time.Since(began) > lastEventWait {
			wait = firstEventWait
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
		wait = min(2*wait, lastEventWait)
	}
}

// stopError is an error of the function that takes the events.
type stopError struct{ error }

// followOnce reads one answer. It keeps the position in q.After, and reports whether the gateway sent anything.
func (c *Client) followOnce(ctx context.Context, q *EventQuery, f func(Event) error) (received bool, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(eventSilence, cancel)
	defer silence.Stop()
	r := request{method: http.MethodGet, path: "/v1/events", query: q.values(), header: http.Header{}}
	if q.After != "" {
		r.header.Set("Last-Event-ID", q.After)
	}
	resp, err := c.send(ctx, r)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(make([]byte, 0, 64<<10), maxEventLine)
	var data, id string
	for lines.Scan() {
		silence.Reset(eventSilence)
		received = true
		name, value, _ := strings.Cut(lines.Text(), ":")
		value = strings.TrimPrefix(value, " ")
		switch {
		case name == "id":
			id = value
		case name == "data":
			data = value // gateways write one line for each event
		case lines.Text() != "":
		default: // the end of an event
			if id != "" {
				q.After = id
			}
			if data == "" {
				continue
			}
			var e Event
			if err := json.Unmarshal([]byte(data), &e); err != nil {
				return true, fmt.Errorf("decode event: %w", err)
			}
			data, e.ID = "", q.After
			if err := f(e); err != nil {
				return true, &stopError{err}
			}
		}
	}
	if err := lines.Err(); err != nil {
		return received, fmt.Errorf("read events: %w", err)
	}
	return received, errors.New("the gateway ended the stream")
}
