package webhook

import (
	"cmp"
	"encoding/json"
	"hash/maphash"
	"strconv"
	"time"

	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// The types of events.
const (
	online  = "turnout.device.online"
	offline = "turnout.device.offline"
	// gatewayLost says that a gateway crashed, or cannot be reached. gatewayBack says that it was only cut off, and its sessions go on.
	gatewayLost = "turnout.gateway.lost"
	gatewayBack = "turnout.gateway.back"
)

// event waits to be sent.
type event struct {
	kind                               string
	number                             uint64 // 0 before it is queued
	at                                 int64  // Unix time in milliseconds
	key, client, cluster, node, reason string
	gateway, gatewayName               string
	rule                               string
	savedID                            string       // from an earlier process
	about                              *gatewayData // nil: the event is about a device
}

// place is a gateway.
type place struct{ id, name string }

func newEvent(kind string, e *connlog.Entry, at place) event {
	return event{gateway: at.id, gatewayName: at.name, kind: kind, at: e.Last.UnixMilli(), key: e.Key, client: e.ClientID, cluster: e.Cluster, node: e.Node, reason: e.Reason}
}

// cloudEvent is an event in the JSON format of CloudEvents 1.0.
type cloudEvent struct {
	SpecVersion string    `json:"specversion"`
	ID          string    `json:"id"`
	Source      string    `json:"source"`
	Type        string    `json:"type"`
	Subject     string    `json:"subject,omitempty"`
	Time        time.Time `json:"time"`
	ContentType string    `json:"datacontenttype"`
	Data        any       `json:"data"`
}

type eventData struct {
	Device      string `json:"device"`
	ClientID    string `json:"client_id"`
	Cluster     string `json:"cluster"`
	Node        string `json:"node"`
	Gateway     string `json:"gateway"`
	GatewayName string `json:"gateway_name"`
	Reason      string `json:"reason"`
	Rule        string `json:"rule,omitempty"`
}

// gatewayData is the data of an event about a gateway.
type gatewayData struct {
	Gateway     string `json:"gateway"`
	GatewayName string `json:"gateway_name"`
	Devices     *int   `json:"devices,omitempty"` // that were connected there, and are reported if they stay away; nil: nobody knows them

	// Of a reset event.
	Reason string    `json:"reason,omitempty"`
	Before time.Time `json:"before,omitzero"`
}

func aboutGateway(kind string, at place, now time.Time, devices *int) event {
	return event{kind: kind, at: now.UnixMilli(), about: &gatewayData{Gateway: at.id, GatewayName: at.name, Devices: devices}}
}

// encode returns a batch in the JSON batch format of CloudEvents.
func (w *Webhook) encode(batch []event) ([]byte, error) {
	id := w.gateway()
	out := make([]cloudEvent, len(batch))
	for i := range batch {
		e := &batch[i]
		device := e.key
		if device == "" {
			device = e.client
		}
		out[i] = cloudEvent{
			SpecVersion: "1.0", ID: w.formatID(e), Source: "/turnout/gateways/" + id, Type: e.kind, Subject: formatSubject(device),
			Time: time.UnixMilli(e.at).UTC(), ContentType: "application/json",
			Data: &eventData{Device: device, ClientID: e.client, Cluster: e.cluster, Node: e.node, Gateway: e.gateway, GatewayName: e.gatewayName, Reason: e.reason, Rule: e.rule},
		}
		if e.about != nil {
			out[i].Subject, out[i].Data = e.about.GatewayName, e.about
		}
	}
	return json.Marshal(out)
}

func (w *Webhook) formatID(e *event) string {
	return cmp.Or(e.savedID, w.epoch+"-"+strconv.FormatUint(e.number, 10))
}

var seed = maphash.MakeSeed()

// deviceID returns a number for a device in this process.
func deviceID(device proxy.DeviceHash, known bool, key, client string) uint64 {
	if known {
		return device.Client
	}
	return maphash.Comparable(seed, [2]string{key, client})
}
