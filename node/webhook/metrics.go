package webhook

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	events   *prometheus.CounterVec
	failures prometheus.Counter
}

// registerMetrics makes the metrics, and registers them unless r is nil.
func (w *Webhook) registerMetrics(r prometheus.Registerer) error {
	w.metrics = metrics{
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "turnout", Name: "webhook_events_total", Help: "Events for the webhook: delivered or dropped.",
		}, []string{"result"}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "turnout", Name: "webhook_failures_total", Help: "Failed webhook requests, which are retried.",
		}),
	}
	w.metrics.events.WithLabelValues("delivered")
	w.metrics.events.WithLabelValues("dropped")
	if r == nil {
		return nil
	}
	waiting := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "turnout", Name: "webhook_waiting", Help: "Events that wait for the webhook's receiver."}, func() float64 {
		w.mu.Lock()
		defer w.mu.Unlock()
		return float64(len(w.queue) + len(w.batch))
	})
	return errors.Join(r.Register(w.metrics.events), r.Register(w.metrics.failures), r.Register(waiting))
}
