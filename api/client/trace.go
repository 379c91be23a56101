package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// The kinds of a TraceLine.
const (
	TraceStarted = "started" // all gateways have been asked
	TracePacket  = "packet"
	TraceNote    = "note"    // such as the beginning or end of a connection
	TraceGap     = "gap"     // an unknown number of packets could not be seen
	TraceDropped = "dropped" // a known number of lines was left out
	TraceEnd     = "end"     // the duration is over; a stream without this line has broken off
)

// The directions of a packet.
const (
	TraceIn  = "in"  // from the client
	TraceOut = "out" // to the client
)

// How long a trace runs.
const (
	DefaultTraceDuration = 10 * time.Minute
	MaxTraceDuration     = time.Hour
)

// TraceLine is one packet of a trace, or a remark.
type TraceLine struct {
	Time      time.Time    `json:"time" doc:"By the clock of the gateway that saw it"`
	Kind      string       `json:"kind" doc:"started, packet, note, gap, dropped or end"`
	Text      string       `json:"text,omitempty" doc:"Explanation for people"`
	Count     uint64       `json:"count,omitempty" doc:"Number of dropped lines"`
	Gateway   string       `json:"gateway,omitempty" doc:"Name of the gateway"`
	Remote    string       `json:"remote,omitempty" doc:"Address and port of the client"`
	Cluster   string       `json:"cluster,omitempty" doc:"Name of the cluster"`
	Protocol  string       `json:"protocol,omitempty" doc:"MQTT version"`
	Direction string       `json:"direction,omitempty" doc:"in: from the client; out: to the client"`
	Type      string       `json:"type,omitempty" example:"PUBLISH" doc:"Type of the packet"`
	Size      int          `json:"size,omitempty" doc:"Bytes of the original packet"`
	Fields    []TraceField `json:"fields,omitempty" doc:"In the order of the packet; names can repeat"`
	Payload   []byte       `json:"payload,omitempty" doc:"The first 4 KiB of a message or will, if payloads were asked for"`
	Redacted  []byte       `json:"redacted,omitempty" doc:"The packet in MQTT's encoding, without its hidden parts"`
}

// TraceField is one value of a packet, such as its topic.
type TraceField struct {
	Name  string `json:"name" doc:"Name of the field"`
	Value string `json:"value" doc:"Value of the field"`
}

// TraceOptions are the settings of a trace.
type TraceOptions struct {
	Payloads bool          // needs the role admin
	Duration time.Duration // 0: DefaultTraceDuration
}

// TraceDevice calls f for each line of a trace. key is a device key, or the client identifier of an application. If the
// stream breaks off, f gets a gap, and the client connects again. The result is nil once the duration is over or ctx has
// ended; otherwise it is the error of f or of the gateway.
func (c *Client) TraceDevice(ctx context.Context, key string, o TraceOptions, f func(TraceLine) error) error {
	o.Duration = cmp.Or(o.Duration, DefaultTraceDuration)
	until := time.Now().Add(o.Duration)
	for first := true; ; first = false {
		opened, err := c.traceOnce(ctx, key, o, f)
		if stop, ok := errors.AsType[*stopError](err); ok {
			return stop.error
		}
		switch refused, ok := errors.AsType[*Problem](err); {
		case err == nil, ctx.Err() != nil:
			return nil
		case opened:
			const text = "the connection to the admin API broke; packets are not shown until the trace has started again"
			if err := f(TraceLine{Time: time.Now().UTC(), Kind: TraceGap, Text: text}); err != nil {
				return err
			}
		case first, ok && refused.Status/100 == 4:
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(firstEventWait):
		}
		if o.Duration = time.Until(until); o.Duration <= 0 {
			return err
		}
	}
}

// traceOnce reads one stream. The error is nil only after its last line.
func (c *Client) traceOnce(ctx context.Context, key string, o TraceOptions, f func(TraceLine) error) (opened bool, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(eventSilence, cancel)
	defer silence.Stop()
	query := addFlags(url.Values{"duration": {o.Duration.String()}}, map[string]bool{"payloads": o.Payloads})
	resp, err := c.send(ctx, request{method: http.MethodGet, path: "/v1/devices", segments: []string{key, "trace"}, query: query})
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, 2<<20)
	for lines.Scan() {
		if silence.Reset(eventSilence); len(lines.Bytes()) == 0 {
			continue // a heartbeat
		}
		var l TraceLine
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return true, fmt.Errorf("decode trace: %w", err)
		}
		if err := f(l); err != nil {
			return true, &stopError{err}
		}
		if l.Kind == TraceEnd {
			return true, nil
		}
	}
	return true, fmt.Errorf("read trace: %w", cmp.Or(lines.Err(), io.ErrUnexpectedEOF))
}
