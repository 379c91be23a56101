package proxy

import (
	"fmt"
	"math/rand/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// Explain decides as for a real CONNECT and says why. It changes nothing and connects to no node.
func (g *Gateway) Explain(ask route.ExplainRequest) route.Explanation {
	e := route.Explain(g.views.complete(), ask, route.Gateway{
		Device: g.tables.Device, MayPlace: g.mayPlace, Full: g.newDevices.Full, Health: g.health, Problem: g.monitor.Problem, Limit: g.cfg.MaxAttempts, Random: rand.Uint64(),
		Choose: func(v *route.View, key fsm.DeviceKey, req *route.Request) route.Choice {
			return g.explainChoice(v, key, req, &ask)
		},
	})
	if e.Refused != route.Routed {
		r := refusalOf(result(e.Refused))
		e.Steps = append(e.Steps, fmt.Sprintf("The device is told %q: reason code 0x%02X in MQTT 5.0, return code %d in 3.x.", r, r.Code(mqtt.V5), r.Code(mqtt.V311)))
	}
	return e
}

// PredictHomes is [route.View.PredictHomes] for the present tables. It returns fsm.ErrPlaceUncertain while they may lack
// the record of the device.
func (g *Gateway) PredictHomes(key fsm.DeviceKey) ([][]fsm.Place, error) {
	if !g.mayPlace() {
		return nil, fsm.ErrPlaceUncertain
	}
	return g.views.complete().PredictHomes(key), nil
}

// CertificateNamed returns a verified certificate with this common name, for [Gateway.Explain].
func CertificateNamed(name string) route.Certificate {
	var info proxyheader.TLSInfo
	info.SetCommonName(name)
	return certificateOf(info)
}

// certificateOf returns the part of a client certificate that routing uses.
func certificateOf(info proxyheader.TLSInfo) route.Certificate {
	return route.Certificate{CommonName: info.CommonName, Odd: info.UnusableName}
}
