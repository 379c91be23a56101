package proxy

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/proxy/listenertls"
)

func newResumptionCounter() *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "turnout_tls_resumptions_total", Help: "Handshakes at listeners with resume_for: resumed, or a reason that the description of that key explains.",
	}, []string{"listener", "result"})
}

// loadListenerTLS reads the files of a TLS listener.
func loadListenerTLS(cfg ListenerConfig, keys listenertls.TicketKeys, m *Metrics) (*listenertls.Server, error) {
	counters := map[listenertls.TicketResult]prometheus.Counter{}
	for _, result := range listenertls.TicketResults() {
		counters[result] = m.resumptions.WithLabelValues(cfg.Name, string(result))
	}
	return listenertls.LoadResuming(*cfg.TLS, listenertls.Resumption{
		Listener: cfg.Name, Keys: keys, Count: func(result listenertls.TicketResult) { counters[result].Inc() },
	})
}
