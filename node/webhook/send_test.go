package webhook

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestRetryAfter plays a receiver that asks for a pause in seconds, then until a date, and then refuses a single event.
func TestRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWebhook(t, newReceiver(), nil)
		start := time.Now()
		answers := []string{
			"429 x\r\nRetry-After: 120",
			"503 x\r\nRetry-After: " + start.Add(5*time.Minute).UTC().Format(http.TimeFormat),
			"413 x",
		}
		var requests []time.Duration
		w.sender.Dial = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			answer := answers[len(requests)]
			requests = append(requests, time.Since(start))
			go func() {
				defer far.Close()
				if q, err := http.ReadRequest(bufio.NewReader(far)); err == nil {
					_, _ = io.Copy(io.Discard, q.Body)
					fmt.Fprintf(far, "HTTP/1.0 %s\r\n\r\n", answer)
				}
			}()
			return near, nil
		}
		if err := w.Reload(); err != nil {
			t.Fatal(err)
		}
		w.deliver(t.Context(), []*event{{Type: online}}, new(receiverLimits))
		if !slices.Equal(requests, []time.Duration{0, 2 * time.Minute, 5 * time.Minute}) || w.dropped != 1 {
			t.Errorf("requests at %v, %d events dropped", requests, w.dropped)
		}
	})
}
