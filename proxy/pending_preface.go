package proxy

import (
	"crypto/tls"
	"errors"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// expectProxyHeader reads the PROXY header if this source may send one.
func (p *pendingConn) expectProxyHeader() {
	if !p.listener.trusted.contains(p.deviceAddr().Addr()) {
		if p.listener.cfg.ProxyProtocol == ProxyRequire {
			p.finish(resultProxyHeader)
			return
		}
		p.startTLS() // a PROXY header from this source fails as a malformed CONNECT
		return
	}
	p.stage = stageProxyHeader
	p.dev.SetHandler(p)
	p.readProxyHeader()
}

func (p *pendingConn) readProxyHeader() {
	p.readUntil(func(b []byte) bool {
		h, consumed, err := proxyheader.Parse(b, p.listener.cfg.ProxyProtocol)
		switch {
		case errors.Is(err, proxyheader.ErrIncomplete):
			return false
		case err != nil && !errors.Is(err, proxyheader.ErrAbsent):
			p.finish(resultProxyHeader)
			return true
		}
		if h.Source.IsValid() {
			p.remote = h.Source
		}
		p.tls = h.TLSInfo
		if rest := b[consumed:]; len(rest) > 0 {
			p.dev.Unread(rest)
			p.memory.unread = len(rest)
		}
		p.in = nil
		p.gotBytes = false
		p.startTLS()
		return true
	})
}

// startTLS runs the TLS handshake if the listener uses TLS.
func (p *pendingConn) startTLS() {
	if p.listener.tls == nil {
		p.startWebSocket()
		return
	}
	if p.stage = stageTLS; !p.chargeMemory() {
		return
	}
	p.dev.SetHandler(p)
	p.dev.StartMovableTLS(p.listener.tls.TLSConfig(), true, p.listener.cfg.TLS.HandOver, p.deadline, p.tlsDone)
}

func (p *pendingConn) tlsDone(state *tls.ConnectionState, err error) {
	switch {
	case p.stage != stageTLS:
	case err == nil:
		p.tls = proxyheader.TLSInfoOf(state)
		p.dev.LimitRecords(p.listener.cfg.TLS.MaxRecordSize)
		p.gotBytes = false
		p.startWebSocket()
	case p.endIfRevoked(err):
	case errors.Is(err, event.ErrHandshakeTimeout):
		p.finish(resultTimeout)
	case errors.Is(err, event.ErrHandshakeOusted):
		p.finish(resultTLSDisplaced)
	case !p.dev.HandshakeBegan():
		p.finish(resultProbe)
	default:
		p.handshakeFailed(err)
		p.finish(resultTLS)
	}
}

// startWebSocket upgrades the connection if the listener serves MQTT over WebSocket.
func (p *pendingConn) startWebSocket() {
	if p.listener.cfg.WebSocketPath == "" {
		p.expectConnect()
		return
	}
	p.stage = stageUpgrade
	p.dev.SetHandler(p)
	p.readUpgrade()
}

func (p *pendingConn) readUpgrade() {
	p.readUntil(func(b []byte) bool {
		response, consumed, err := websocket.Upgrade(b, &p.listener.upgrade)
		if errors.Is(err, event.ErrAgain) {
			return false
		}
		if f := p.listener.cfg.Forwarded; f != nil {
			p.remote = websocket.ForwardedFor(b, f.Header, p.remote, p.listener.proxies.contains)
		}
		var refused *websocket.Refused
		switch {
		case errors.As(err, &refused):
			p.refuseWith(response, result(refused.Reason))
			return true
		case err != nil:
			p.finish(resultHangup)
			return true
		}
		if p.dev.Write(response) != nil {
			p.finish(resultHangup)
			return true
		}
		p.dev.Wrap(websocket.NewStream(p.dev, b[consumed:], &p.listener.upgrade))
		p.in, p.gotBytes = nil, true
		p.expectConnect()
		return true
	})
}

// endForViolation ends a connection that broke the WebSocket protocol. It returns false for any other error.
func (p *pendingConn) endForViolation(err error) bool {
	var v *websocket.Violation
	if !errors.As(err, &v) {
		return false
	}
	p.linger(result(v.Reason))
	return true
}
