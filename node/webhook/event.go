package webhook

import (
	"cmp"
	"encoding/json"
	"strconv"
	"time"

	"github.com/turnout-mqtt/turnout/node/directory"
)

// The types of events about devices.
const (
	online  = "turnout.device.online"
	offline = "turnout.device.offline"
)

// event waits to be sent. Its exported fields go into queueFile, and to the next process of an upgrade. Its texts reach
// the receiver as JSON anyway, so JSON loses nothing.
type event struct {
	ID      string           `json:"id"` // empty until the event leaves this process
	Type    string           `json:"type"`
	Device  directory.Device `json:"device"`            // of an event about a gateway, only At is set
	Gateway *gatewayData     `json:"gateway,omitempty"` // nil: the event is about a device
	number  uint64           // 0 before it is queued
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

// encode returns a batch in the JSON batch format of CloudEvents.
func (w *Webhook) encode(batch []*event) ([]byte, error) {
	id := w.options.Gateway()
	out := make([]cloudEvent, len(batch))
	for i, e := range batch {
		d := &e.Device
		device := cmp.Or(string(d.Key), d.ClientID)
		out[i] = cloudEvent{
			SpecVersion: "1.0", ID: w.formatID(e), Source: "/turnout/gateways/" + id, Type: e.Type, Subject: formatSubject(device),
			Time: time.UnixMilli(d.At).UTC(), ContentType: "application/json",
			Data: &eventData{
				Device: device, ClientID: d.ClientID, Cluster: string(d.Cluster), Node: string(d.Node), Gateway: string(d.Gateway),
				GatewayName: d.GatewayName, Reason: d.Reason, Rule: string(d.Rule),
			},
		}
		if e.Gateway != nil {
			out[i].Subject, out[i].Data = e.Gateway.GatewayName, e.Gateway
		}
	}
	return json.Marshal(out)
}

func (w *Webhook) formatID(e *event) string {
	return cmp.Or(e.ID, w.epoch+"-"+strconv.FormatUint(e.number, 10))
}
