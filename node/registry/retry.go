package registry

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/signedhttp"
)

const (
	firstRetryPause = 25 * time.Millisecond // doubles up to maxRetryPause
	maxRetryPause   = 200 * time.Millisecond
	// recoveryGrace lets the one question to a failing registry find out that it is back.
	recoveryGrace = maxRetryPause + 100*time.Millisecond
	// outageMemory is how long failures count against new devices, unless a single question can take longer.
	outageMemory = 10 * time.Second
	// maxAttemptsLater applies under the fallback "later", where the device itself tries again.
	maxAttemptsLater = 3
)

var errTimeout = errors.New("it did not answer in time")

// postWithRetries repeats a request that failed transiently for as long as a connection waits for it, because the
// fallback may be recorded for good. That is safe: a question changes nothing, and it keeps its id.
func (r *Registry) postWithRetries(q *question, body []byte) (resp signedhttp.Response, err error) {
	id := fmt.Sprintf("%s-%d", r.epoch, r.number.Add(1))
	// Connections that join extend the deadline, but a device that keeps reconnecting must not do so forever.
	all, cancel := context.WithDeadline(r.ctx, q.Deadline.Add(askTimeout(&q.Policy)))
	defer cancel()
	for attempt, backoff := 1, firstRetryPause; ; attempt, backoff = attempt+1, min(2*backoff, maxRetryPause) {
		ctx, cancel := context.WithTimeout(all, r.timeLeft(q))
		if resp, err = r.sender.Post(ctx, q.Policy.URL, id, body); err != nil && ctx.Err() != nil {
			err = errTimeout
		}
		cancel()
		pause := max(backoff/2+rand.N(backoff/2), signedhttp.RetryAfter(resp.Header))
		exhausted := q.Policy.Fallback == fsm.FallbackLater && attempt == maxAttemptsLater
		if !isTransient(resp.Status, err) || exhausted || pause >= r.timeLeft(q) {
			return resp, err
		}
		select {
		case <-all.Done():
			return resp, err
		case <-time.After(pause):
		}
	}
}

func askTimeout(p *fsm.Policy) time.Duration { return time.Duration(p.AskMillis()) * time.Millisecond }

// timeLeft returns how long the last connection still waits for the answer.
func (r *Registry) timeLeft(q *question) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Until(q.until)
}

// isTransient reports whether the same request may succeed a moment later.
func isTransient(status int, err error) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusInternalServerError,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return err != nil && !errors.Is(err, signedhttp.ErrGone) && !errors.As(err, new(*tls.CertificateVerificationError))
}
