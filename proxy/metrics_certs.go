package proxy

import (
	"github.com/prometheus/client_golang/prometheus"
)

// certCollector shows when the certificates of the listeners expire.
type certCollector struct {
	gateway *Gateway
	desc    *prometheus.Desc
}

func newCertCollector(g *Gateway) *certCollector {
	return &certCollector{gateway: g, desc: prometheus.NewDesc("turnout_listener_certificate_expiry_timestamp_seconds",
		"Expiry of the certificate of a TLS listener.", []string{"listener"}, nil)}
}

// Describe implements prometheus.Collector.
func (c *certCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

// Collect implements prometheus.Collector.
func (c *certCollector) Collect(ch chan<- prometheus.Metric) {
	g := c.gateway
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.listeners {
		if l.tls == nil {
			continue
		}
		ends := l.tls.Chain()[0].NotAfter
		ch <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, float64(ends.Unix()), l.cfg.Name)
	}
}
