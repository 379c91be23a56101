package webhook

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/signedhttp"
)

const (
	requestTimeout = 15 * time.Second
	firstPause     = 500 * time.Millisecond // before the first repetition; it doubles up to lastPause
	lastPause      = 15 * time.Second
	goodbye        = 2 * time.Second // for events that are left when the gateway stops
	maxRetryAfter  = time.Hour
	sizeMemory     = time.Minute // how long batches stay small after status 413
)

// receiverLimits is what the receiver has asked for. The goroutine that sends owns it.
type receiverLimits struct {
	notBefore time.Time // from Retry-After
	batchSize int       // after status 413
	sizeUntil time.Time
}

// newSender returns the sender for a configuration. Without a URL it has no files to read.
func newSender(c Config) *signedhttp.Sender {
	if c.URL == "" {
		return &signedhttp.Sender{}
	}
	contentType := "application/cloudevents-batch+json"
	if !c.Standard { // IsHTTPBatch of the CloudEvents SDK for Go accepts no parameter
		contentType += "; charset=UTF-8"
	}
	return &signedhttp.Sender{
		Section: "webhook", SecretFile: c.SecretFile, CAFile: c.CAFile, MaxConns: 2, Standard: c.Standard,
		Header: http.Header{"Content-Type": {contentType}},
		Dial:   (&net.Dialer{Timeout: 5 * time.Second}).DialContext, Proxy: http.ProxyFromEnvironment,
	}
}

// send sends batches, one at a time and so in order.
func (w *Webhook) send(ctx context.Context) {
	defer w.sender.CloseIdleConnections()
	var limits receiverLimits
	for tick := time.Tick(w.options.Config.BatchInterval); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-tick:
		case <-w.more:
		}
		w.sendAll(ctx, &limits)
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), goodbye)
	defer cancel()
	err := w.saveQueue() // first, because the process may end before the receiver answers
	before := w.Backlog().Done
	if w.sendAll(last, &limits); w.Backlog().Done != before {
		err = w.saveQueue()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if left := len(w.queue); left > 0 && err != nil && !w.released {
		w.drop(left)
		w.queue = nil
		w.options.Logger.Warn("waiting events were neither delivered nor saved", "receiver", w.host, "dropped", left, "error", err)
	}
}

// sendAll sends what waits now. What was not taken when ctx ends is in the queue again.
func (w *Webhook) sendAll(ctx context.Context, limits *receiverLimits) {
	for ctx.Err() == nil {
		size := w.options.Config.BatchSize
		if time.Now().Before(limits.sizeUntil) {
			size = limits.batchSize
		}
		batch := w.takeBatch(size)
		if len(batch) == 0 {
			return
		}
		delivered := w.deliver(ctx, batch, limits)
		w.mu.Lock()
		w.batch = nil
		if !delivered {
			w.queue = slices.Concat(batch, w.queue)
		}
		w.mu.Unlock()
	}
}

func (w *Webhook) takeBatch(size int) []*event {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.released {
		return nil
	}
	n := min(len(w.queue), size)
	batch := slices.Clone(w.queue[:n])
	clear(w.queue[:n])
	if w.queue = w.queue[n:]; len(w.queue) == 0 {
		w.queue = nil
	}
	w.batch = batch
	return batch
}

// deliver sends a batch until the receiver takes or refuses it. It returns false if the events must be queued again,
// because ctx has ended or the batch is too large.
func (w *Webhook) deliver(ctx context.Context, batch []*event, limits *receiverLimits) bool {
	body, err := w.encode(batch)
	if err != nil {
		w.dropBatch(batch, err)
		return true
	}
	for pause := firstPause; sleep.For(ctx, time.Until(limits.notBefore)); pause = min(2*pause, lastPause) {
		resp, err := w.postBatch(ctx, body)
		if resp.Status/100 == 2 {
			w.result("")
			w.metrics.events.WithLabelValues("delivered").Add(float64(len(batch)))
			return true
		}
		retryAfter := min(signedhttp.RetryAfter(resp.Header), maxRetryAfter)
		limits.notBefore = time.Now().Add(retryAfter)
		switch {
		case ctx.Err() != nil: // the request was broken off here
			return false
		case resp.Status == http.StatusRequestEntityTooLarge && len(batch) > 1:
			limits.batchSize, limits.sizeUntil = len(batch)/2, time.Now().Add(max(retryAfter, 0)+sizeMemory)
			return false
		case refuses(resp.Status) && retryAfter <= 0:
			w.dropBatch(batch, fmt.Errorf("it refused a batch with status %d", resp.Status))
			return true
		case err == nil:
			err = fmt.Errorf("it answered with status %d", resp.Status)
		}
		w.metrics.failures.Inc()
		w.result(err.Error())
		sleep.For(ctx, pause/2+rand.N(pause/2)) // so that not all gateways return at once
	}
	return false
}

func (w *Webhook) dropBatch(batch []*event, cause error) {
	w.options.Logger.Error("events for the webhook dropped", "receiver", w.host, "events", len(batch), "error", cause)
	w.CountDropped(len(batch))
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
		w.options.Logger.Warn("the webhook's receiver does not take events", "receiver", w.host, "error", failure)
	}
	w.failure = failure
}

// postBatch sends one request. Receivers skip a request whose id they know, so the id is a hash of the body: a batch
// that was split or has grown gets another one.
func (w *Webhook) postBatch(ctx context.Context, body []byte) (signedhttp.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return w.sender.Post(ctx, w.options.Config.URL, fmt.Sprintf("msg_%.16x", sha256.Sum256(body)), body)
}

// formatSubject returns a device's name as the subject of an event, or nothing if CloudEvents does not allow it there.
// Otherwise one device with a strange name could make a strict receiver refuse a whole batch.
func formatSubject(device string) string {
	forbidden := func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Noncharacter_Code_Point) }
	if strings.TrimSpace(device) == "" || strings.ContainsFunc(device, forbidden) {
		return ""
	}
	return device
}
