package webhook

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

// queueFile, in the data directory, holds the events that waited when the gateway stopped.
const queueFile = "webhook-events"

// Open queues the events that the last process could not deliver. Call it before anything is reported, once the data
// directory is locked.
func (w *Webhook) Open() {
	if !w.On() || w.options.DataDir == "" {
		return
	}
	var saved []event
	b, err := os.ReadFile(filepath.Join(w.options.DataDir, queueFile))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil {
		err = json.Unmarshal(b, &saved)
	}
	if err != nil {
		w.options.Logger.Error("saved events for the webhook cannot be read", "error", err)
		saved = nil
	}
	for _, e := range saved {
		w.queueEvent(e)
	}
	if now := time.Now(); err != nil || len(saved) > w.options.Config.Buffer {
		w.ReportGateway(directory.GatewayEvent{
			Change: directory.GatewayReset, ID: fsm.GatewayID(w.options.Gateway()), Name: w.options.Name, At: now, Before: now,
			Reason: directory.ReasonDropped,
		})
	}
	if err := durable.Remove(filepath.Join(w.options.DataDir, queueFile)); err != nil {
		w.options.Logger.Warn("saved events for the webhook not removed; they may be sent twice", "error", err)
	}
}

// exportEvents returns the events of these lists with their ids.
func (w *Webhook) exportEvents(lists ...[]*event) []event {
	all := slices.Concat(lists...)
	events := make([]event, len(all))
	for i, e := range all {
		events[i] = *e
		events[i].ID = w.formatID(e)
	}
	return events
}

// saveQueue replaces queueFile with the events that wait now.
func (w *Webhook) saveQueue() error {
	if w.options.DataDir == "" {
		return errors.New("no data directory")
	}
	if w.handOver.Load().InOld() {
		return errors.New("the data directory belongs to the successor")
	}
	w.mu.Lock()
	saved := w.exportEvents(w.queue)
	w.mu.Unlock()
	path := filepath.Join(w.options.DataDir, queueFile)
	if len(saved) == 0 {
		return durable.Remove(path)
	}
	b, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, b)
}
