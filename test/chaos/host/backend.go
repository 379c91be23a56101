//go:build linux

package main

import (
	"encoding/json"
	"hash/crc32"
	"net"
	"net/http"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// cloudEvent is the part of a webhook event that a receiver needs for its picture.
type cloudEvent struct {
	Type string    `json:"type"`
	Time time.Time `json:"time"`
	Data struct {
		Device      string    `json:"device"`
		Cluster     string    `json:"cluster"`
		Node        string    `json:"node"`
		GatewayName string    `json:"gateway_name"`
		Gateway     string    `json:"gateway"`
		Before      time.Time `json:"before"`
		Reason      string    `json:"reason"`
	} `json:"data"`
}

// receiveEvents is the receiver of the webhook. It records each event before it answers.
func (l *load) receiveEvents(w http.ResponseWriter, r *http.Request) {
	if l.receiverDown.Load() {
		panic(http.ErrAbortHandler) // closes the connection without an answer
	}
	var batch []cloudEvent
	if err := json.NewDecoder(r.Body).Decode(&batch); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	sender, _, _ := net.SplitHostPort(r.RemoteAddr)
	for _, e := range batch {
		if e.Data.Device != "" && !isRecorded(e.Data.Device) {
			continue
		}
		if e.Type == history.GatewayReset {
			e.Time = e.Data.Before
		}
		l.record.Add(history.Event{
			Kind: history.Webhook, Name: e.Type, Call: e.Time.UnixNano() - wallOffset, Gateway: sender,
			Device: e.Data.Device, Cluster: e.Data.Cluster, Node: trimHost(e.Data.Node),
			Targets: []string{e.Data.GatewayName}, GatewayID: e.Data.Gateway, Text: e.Data.Reason,
		})
	}
}

// wallOffset converts times of events to the clock of the recordings. It is fixed, so that their order stays.
var wallOffset = time.Now().UnixNano() - history.Now()

// placeDevice is the registry. A device always gets the same answer.
func (l *load) placeDevice(w http.ResponseWriter, r *http.Request) {
	var asked struct {
		Device string `json:"device"`
	}
	if err := json.NewDecoder(r.Body).Decode(&asked); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	cluster := l.config.Clusters[crc32.ChecksumIEEE([]byte(asked.Device))%uint32(len(l.config.Clusters))]
	l.record.Add(history.Event{Kind: history.Placed, Device: asked.Device, Cluster: cluster})
	_ = json.NewEncoder(w).Encode(map[string]string{"cluster": cluster}) // the gateway may be gone
}
