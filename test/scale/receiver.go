package main

import (
	"bytes"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

// presence is the latest event of a device.
type presence struct {
	at              int64 // Unix time in nanoseconds
	online          bool
	gateway, broker uint16
}

// receiver takes the webhook's events and tracks presence as the manual says. A process numbers its events, so a gap is
// a dropped event. Events that are missing at the end show as a wrong presence.
type receiver struct {
	mu      sync.Mutex
	devices []presence
	resets  map[uint16]int64   // by gateway: its earlier events no longer count
	seen    map[string]*[]bool // by process and number
	events  int                // without repetitions
	buffers sync.Pool
}

func newReceiver(devices int) *receiver {
	return &receiver{
		devices: make([]presence, devices), resets: map[uint16]int64{}, seen: map[string]*[]bool{},
		buffers: sync.Pool{New: func() any { return new(bytes.Buffer) }},
	}
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	body := r.buffers.Get().(*bytes.Buffer)
	defer r.buffers.Put(body)
	body.Reset()
	if _, err := body.ReadFrom(request.Body); err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for event := range bytes.SplitSeq(body.Bytes(), []byte("},{")) {
		r.noteEvent(event)
	}
}

// findText returns the rest of the JSON string that follows a prefix. A JSON decoder would take much of the CPU time
// that the gateways need.
func findText(event []byte, prefix string) []byte {
	_, rest, _ := bytes.Cut(event, []byte(prefix))
	text, _, _ := bytes.Cut(rest, []byte(`"`))
	return text
}

// parseNumber and parseTime need no errors: an unreadable event leaves a wrong presence, which fails the run.
func parseNumber(text []byte) int {
	n, _ := strconv.Atoi(string(text))
	return n
}

func parseTime(text []byte) int64 {
	var t time.Time
	_ = t.UnmarshalText(text)
	return t.UnixNano()
}

func (r *receiver) noteEvent(event []byte) {
	process, serial, _ := bytes.Cut(findText(event, `"id":"`), []byte("-"))
	seen, number := r.seen[string(process)], max(1, parseNumber(serial))
	if seen == nil {
		seen = new([]bool)
		r.seen[string(process)] = seen
	}
	if *seen = append(*seen, make([]bool, max(0, number-len(*seen)))...); (*seen)[number-1] {
		return
	}
	(*seen)[number-1] = true
	r.events++

	kind, gateway := findText(event, `type":"turnout.`), uint16(parseNumber(findText(event, `_name":"gw-`)))
	if string(kind) == "gateway.reset" {
		r.resets[gateway] = max(r.resets[gateway], parseTime(findText(event, `before":"`)))
	} else if device, ok := agent.ParseDevice(findText(event, `client_id":"`)); ok {
		if at := parseTime(findText(event, `time":"`)); at >= r.devices[device].at {
			broker := uint16(parseNumber(findText(event, `node":"n`)))
			r.devices[device] = presence{at, string(kind) == "device.online", gateway, broker}
		}
	}
}

func (r *receiver) countEvents() (received, dropped int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, seen := range r.seen {
		dropped += len(*seen)
	}
	return r.events, dropped - r.events
}

// countWrong returns for how many devices the receiver has a wrong state, gateway or broker.
func (r *receiver) countWrong(truth []device) (wrong int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, d := range truth {
		p := r.devices[i]
		present := p.online && p.at >= r.resets[p.gateway]
		if present != (d.state == online) || present && (p.gateway != d.gateway || p.broker != d.broker) {
			wrong++
		}
	}
	return wrong
}
