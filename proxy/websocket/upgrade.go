package websocket

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/gobwas/httphead"
	"github.com/gobwas/ws"

	"github.com/turnout-mqtt/turnout/proxy/event"
)

const (
	// MaxHead bounds the HTTP head of a handshake, in bytes.
	MaxHead = 8 << 10
	// DefaultMaxFrame is the size of MQTT's largest packet: a remaining length of 268 435 455 and its fixed header.
	DefaultMaxFrame = 268_435_455 + 5
)

// Options are the rules of one listener. They are shared by all of its Streams and must not change.
type Options struct {
	// Path is what the path of the request must be, byte for byte after unescaping; a query behind it is ignored.
	Path string
	// Origins are the values of the header Origin that are let in, such as "https://app.example.com"; "*" is every one. When
	// there are none, the header is not looked at, which is what EMQX and HAProxy do until they are told otherwise: what
	// admits a device is in its CONNECT, and libraries for small devices send invented origins. A request without Origin
	// does not come from a browser and is always let in.
	Origins []string
	// MaxFrame bounds the payload of one frame, in bytes; 0: DefaultMaxFrame.
	MaxFrame int64
	// GoingAway tells whether the gateway is shutting down, which makes close frames say so; nil: never. It is called on
	// any loop.
	GoingAway func() bool
}

// Reasons of a *Refused, as labels of metrics.
const (
	// The request is no WebSocket handshake, or is too long.
	ReasonRequest = "ws_request"
	// The client asks for another path than `websocket_path`.
	ReasonPath = "ws_path"
	// `websocket_origins` does not list the client's origin.
	ReasonOrigin = "ws_origin"
	// The client does not ask for WebSocket version 13.
	ReasonVersion = "ws_version"
	// The client offers none of MQTT's subprotocols.
	ReasonProtocol = "ws_protocol"
)

// Refused is a handshake that did not succeed.
type Refused struct {
	Reason string // one of the constants
	Status int    // of HTTP: 400, 403, 404 or 426
}

// Error implements error.
func (r *Refused) Error() string {
	return fmt.Sprintf("refuse websocket: %s, status %d", r.Reason, r.Status)
}

var (
	refusedRequest  = &Refused{ReasonRequest, http.StatusBadRequest}
	refusedPath     = &Refused{ReasonPath, http.StatusNotFound}
	refusedOrigin   = &Refused{ReasonOrigin, http.StatusForbidden}
	refusedVersion  = &Refused{ReasonVersion, http.StatusUpgradeRequired}
	refusedProtocol = &Refused{ReasonProtocol, http.StatusBadRequest}
)

// response is the whole answer, after which the connection is closed.
func (r *Refused) response() []byte {
	b := []byte("HTTP/1.1 " + strconv.Itoa(r.Status) + " " + http.StatusText(r.Status) + "\r\n")
	if r.Status == http.StatusUpgradeRequired {
		b = append(b, "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"...) // RFC 6455 §4.2.2
	}
	return append(b, "Connection: close\r\nContent-Length: 0\r\n\r\n"...)
}

// protocolMQTT is the subprotocol of the standard [MQTT-6.0.0-3].
const protocolMQTT = "mqtt"

// protocols are the subprotocols that are accepted. mqttv3.1 is from MQTT 3.1; the others are those of EMQX.
var protocols = []string{protocolMQTT, "mqttv3.1", "mqtt-v3", "mqtt-v3.1.1", "mqtt-v5"}

var (
	methodGet = []byte("GET ")
	headEnd   = []byte("\r\n\r\n")
)

// Upgrade reads the opening handshake (RFC 6455 §4.2) from everything that came so far.
//
// While the head is not complete it answers event.ErrAgain: the caller reads on and calls again with all of it. On success
// response is to be sent and request[consumed:] already belongs to frames. A handshake that is refused gives a *Refused and
// the response to send before closing; what is no HTTP GET is refused with its first bytes. No extension is negotiated.
// Nothing of request is kept or changed.
func Upgrade(request []byte, o *Options) (response []byte, consumed int, err error) {
	k := min(len(request), len(methodGet))
	if !bytes.Equal(request[:k], methodGet[:k]) {
		return refusedRequest.response(), 0, refusedRequest
	}
	head := request[:min(len(request), MaxHead)]
	end := bytes.Index(head, headEnd)
	if end >= 0 {
		head = head[:end+len(headEnd)]
	}
	switch {
	case bareLineEnd(head): // the library would take it for the end of a line, or of the head
		return refusedRequest.response(), 0, refusedRequest
	case end >= 0:
	case len(request) < MaxHead:
		return nil, 0, event.ErrAgain
	default:
		return refusedRequest.response(), 0, refusedRequest
	}
	h := handshake{options: o}
	if err := h.read(head); err != nil {
		return err.response(), 0, err
	}
	return h.out.Bytes(), len(head), nil
}

// handshake is one request on its way through the library, to which it is the connection.
type handshake struct {
	options *Options
	in      bytes.Reader
	out     bytes.Buffer
	chosen  string // the subprotocol; "" while none is known
}

// Read implements io.Reader for the library.
func (h *handshake) Read(p []byte) (int, error) { return h.in.Read(p) }

// Write implements io.Writer for the library.
func (h *handshake) Write(p []byte) (int, error) { return h.out.Write(p) }

// read judges a complete head and leaves the answer to a good one in out.
func (h *handshake) read(head []byte) *Refused {
	h.in.Reset(head)
	_, err := ws.Upgrader{
		OnRequest:       h.onRequest,
		OnHeader:        h.onHeader,
		ProtocolCustom:  h.onProtocols,
		OnBeforeUpgrade: h.answer,
	}.Upgrade(h)
	var refused *Refused
	switch {
	case err == nil:
		return nil
	case errors.As(err, &refused):
		return refused
	case errors.Is(err, ws.ErrHandshakeUpgradeRequired), errors.Is(err, ws.ErrHandshakeBadSecVersion):
		return refusedVersion
	}
	return refusedRequest
}

func (h *handshake) onRequest(target []byte) error {
	u, err := url.ParseRequestURI(string(target))
	if err != nil {
		return refusedRequest
	}
	if u.Path != h.options.Path {
		return refusedPath
	}
	return nil
}

func (h *handshake) onHeader(key, value []byte) error {
	if string(key) == "Origin" && !h.options.admits(string(value)) {
		return refusedOrigin
	}
	return nil
}

// admits tells whether requests of an origin are let in (RFC 6454 §7). Scheme and host know no case.
func (o *Options) admits(origin string) bool {
	return len(o.Origins) == 0 || slices.ContainsFunc(o.Origins, func(allowed string) bool {
		return allowed == "*" || strings.EqualFold(allowed, origin)
	})
}

// onProtocols reads the subprotocols of one header; there may be several headers (RFC 6455 §11.3.4). It prefers the one of the standard, and else the
// first that the client offers.
func (h *handshake) onProtocols(list []byte) (string, bool) {
	return "", httphead.ScanTokens(list, func(v []byte) bool {
		if name := string(v); name == protocolMQTT || h.chosen == "" && slices.Contains(protocols, name) {
			h.chosen = name
		}
		return true
	})
}

func (h *handshake) answer() (ws.HandshakeHeader, error) {
	if h.chosen == "" {
		return nil, refusedProtocol
	}
	return ws.HandshakeHeaderString("Sec-WebSocket-Protocol: " + h.chosen + "\r\n"), nil
}

// bareLineEnd tells whether a line ends in LF alone.
func bareLineEnd(head []byte) bool {
	for i := 0; ; {
		k := bytes.IndexByte(head[i:], '\n')
		if k < 0 {
			return false
		}
		if i += k; i == 0 || head[i-1] != '\r' {
			return true
		}
		i++
	}
}
