package api

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics are the API's own series. Labels are bounded: routes are patterns, unknown methods are one.
type Metrics struct {
	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
	panics   prometheus.Counter
}

// NewMetrics makes the series and registers them; r may be nil. It panics when they are registered already, which is a mistake of the caller.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_api_requests_total",
			Help: "Requests to the admin API by route pattern, method and HTTP status.",
		}, []string{"route", "method", "code"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "turnout_api_request_duration_seconds", Help: "Time from receiving the header of a request to the end of the answer.",
			Buckets: []float64{.001, .005, .025, .1, .5, 1, 5, 15, 60},
		}, []string{"route", "method"}),
		panics: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_api_panics_total", Help: "Requests whose handler panicked.",
		}),
	}
	if r != nil {
		r.MustRegister(m.requests, m.duration, m.panics)
	}
	return m
}

// certificateEnds shows when the API's certificate ends.
type certificateEnds struct {
	certificate *certificate // nil: no TLS
	desc        *prometheus.Desc
}

func newCertificateEnds(c *certificate) *certificateEnds {
	return &certificateEnds{certificate: c, desc: prometheus.NewDesc("turnout_api_certificate_expiry_timestamp_seconds",
		"Expiry of the admin API's certificate; absent without TLS.", nil, nil)}
}

// Describe implements prometheus.Collector.
func (c *certificateEnds) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

// Collect implements prometheus.Collector.
func (c *certificateEnds) Collect(ch chan<- prometheus.Metric) {
	if c.certificate != nil {
		ch <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, float64(c.certificate.ends().Unix()))
	}
}

func (m *Metrics) observe(route, method string, status int, took time.Duration) {
	route = cmp.Or(route, "unmatched")
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
	default:
		method = "other"
	}
	m.requests.WithLabelValues(route, method, strconv.Itoa(status)).Inc()
	m.duration.WithLabelValues(route, method).Observe(took.Seconds())
}
