package webhook

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	events   *prometheus.CounterVec
	failures prometheus.Counter
}

func newMetrics() *metrics {
	m := &metrics{
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "turnout", Name: "webhook_events_total", Help: "Events for the webhook, by result: delivered, or dropped.",
		}, []string{"result"}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "turnout", Name: "webhook_failures_total", Help: "Requests that the webhook's receiver did not take. They are repeated.",
		}),
	}
	m.events.WithLabelValues("delivered")
	m.events.WithLabelValues("dropped")
	return m
}

func (m *metrics) register(r prometheus.Registerer, w *Webhook) error {
	if r == nil {
		return nil
	}
	waiting := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "turnout", Name: "webhook_waiting", Help: "Events that wait for the webhook's receiver."}, func() float64 {
		w.mu.Lock()
		defer w.mu.Unlock()
		return float64(len(w.queue) + len(w.batch))
	})
	return errors.Join(r.Register(m.events), r.Register(m.failures), r.Register(waiting))
}
