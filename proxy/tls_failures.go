package proxy

import (
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/listenertls"
)

// tlsFailures counts the failed TLS handshakes of one listener by reason.
type tlsFailures map[cause.Reason]prometheus.Counter

func newTLSFailureCounter() *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "turnout_tls_failures_total",
		Help: "Failed TLS handshakes, by the reason behind the result tls_handshake.",
	}, []string{"listener", "reason"})
}

// tlsFailures returns the counters of a listener that uses TLS.
func (m *Metrics) tlsFailures(listener string) tlsFailures {
	all := tlsFailures{}
	for _, r := range cause.DeviceReasons() {
		all[r] = m.tls.WithLabelValues(listener, string(r))
	}
	return all
}

// handshakeFailed counts why the TLS handshake with the device failed. Only the debug log has a line, because anybody can cause such failures.
func (p *pendingConn) handshakeFailed(err error) {
	c := cause.Device(err)
	p.why = c.Text
	p.listener.tlsFailures[c.Reason].Inc()
	if p.debugging() {
		p.g.log.Debug("TLS handshake with a device failed", "listener", p.listener.cfg.Name, "remote", p.deviceAddr().String(), "reason", string(c.Reason), "cause", c.Text)
	}
}

// endIfRevoked ends the connection of a device whose certificate was revoked. It returns false for any other error of a handshake.
func (p *pendingConn) endIfRevoked(err error) bool {
	var revoked *listenertls.RevokedError
	if !errors.As(err, &revoked) {
		return false
	}
	p.listener.logRevoked.Do(func() { // a refused device comes back again and again
		c := revoked.Certificate
		p.g.log.Warn("device refused: its certificate was revoked", "listener", p.listener.cfg.Name, "remote", p.deviceAddr().String(),
			"common_name", c.Subject.CommonName, "serial", fmt.Sprintf("%x", c.SerialNumber), "issuer", c.Issuer.String())
	})
	p.finish(resultTLSRevoked)
	return true
}
