package webhook

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/node/signedhttp"
)

const (
	requestTimeout = 15 * time.Second
	firstPause     = 500 * time.Millisecond // before the first repetition; it doubles up to lastPause
	lastPause      = 15 * time.Second
	goodbye        = 2 * time.Second // for events that are left when the gateway stops
)

// newSender returns the sender for a configuration. Without a URL it has no files to read.
func newSender(c Config) *signedhttp.Sender {
	if c.URL == "" {
		return &signedhttp.Sender{}
	}
	return &signedhttp.Sender{
		Section: "webhook", SecretFile: c.SecretFile, CAFile: c.CAFile, MaxConns: 2,
		Header: http.Header{"Content-Type": {"application/cloudevents-batch+json; charset=UTF-8"}},
		Dial:   (&net.Dialer{Timeout: 5 * time.Second}).DialContext, Proxy: http.ProxyFromEnvironment,
	}
}

// send sends batches, one at a time and so in order.
func (w *Webhook) send(ctx context.Context) {
	defer w.sender.CloseIdleConnections()
	tick := time.NewTicker(w.config.BatchInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-w.more:
		}
		w.sendAll(ctx)
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), goodbye)
	defer cancel()
	w.sendAll(last)
	w.mu.Lock()
	defer w.mu.Unlock()
	if left := len(w.queue); left > 0 {
		w.drop(left, time.Now())
		w.queue = nil
		w.log.Warn("the receiver did not take all events before the gateway stopped", "receiver", w.host, "dropped", left)
	}
}

// sendAll sends what waits now. What was not taken when ctx ends is in the queue again.
func (w *Webhook) sendAll(ctx context.Context) {
	for ctx.Err() == nil {
		batch := w.take()
		if len(batch) == 0 {
			return
		}
		delivered := w.deliver(ctx, batch)
		w.mu.Lock()
		w.sending = 0
		if !delivered {
			w.queue = slices.Concat(batch, w.queue)
		}
		w.mu.Unlock()
	}
}

func (w *Webhook) take() []event {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := min(len(w.queue), w.config.BatchSize)
	batch := slices.Clone(w.queue[:n])
	clear(w.queue[:n])
	if w.queue = w.queue[n:]; len(w.queue) == 0 {
		w.queue = nil
	}
	w.sending = n
	return batch
}

// deliver sends a batch until the receiver takes or refuses it. It returns false if ctx ends first.
func (w *Webhook) deliver(ctx context.Context, batch []event) bool {
	body, err := w.encode(batch)
	id := fmt.Sprintf("%s-%d", w.epoch, batch[0].number)
	for pause := firstPause; err == nil; pause = min(2*pause, lastPause) {
		var status int
		status, err = w.postBatch(ctx, id, body)
		switch {
		case status/100 == 2:
			w.result("")
			w.metrics.events.WithLabelValues("delivered").Add(float64(len(batch)))
			return true
		case ctx.Err() != nil: // the request was broken off here
			return false
		case refuses(status):
			err = fmt.Errorf("it refused a batch with status %d", status)
			continue
		case err == nil:
			err = fmt.Errorf("it answered with status %d", status)
		}
		w.metrics.failures.Inc()
		w.result(err.Error())
		err = nil
		select {
		case <-ctx.Done():
			return false
		case <-time.After(pause/2 + rand.N(pause/2)): // so that not all gateways return at once
		}
	}
	w.log.Error("events for the webhook dropped", "receiver", w.host, "events", len(batch), "error", err)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drop(len(batch), time.Now())
	return true
}

// refuses reports whether the same batch would be refused again. Other errors may be those of a proxy or of a wrong configuration, and end.
func refuses(status int) bool {
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType, http.StatusUnprocessableEntity:
		return true
	}
	return false
}

// result keeps whether the last request failed, and why.
func (w *Webhook) result(failure string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if failure != "" && w.failure == "" {
		w.failing = time.Now()
		w.log.Warn("the webhook's receiver does not take events; trying again", "receiver", w.host, "error", failure)
	}
	w.failure = failure
}

// postBatch sends one request.
func (w *Webhook) postBatch(ctx context.Context, id string, body []byte) (status int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := w.sender.Post(ctx, w.config.URL, id, body)
	return resp.Status, err
}
