package upstream

import (
	"context"
	"errors"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/cause"
)

// checkNode sends a CONNECT to a node as devices will reach it. If the node accepts the connection but does not answer in MQTT, checkNode tries with and
// without TLS and the PROXY header, and says what the port expects.
func (c *Checker) checkNode(ctx context.Context, spec *fsm.ClusterSpec, address string) Finding {
	wanted := wayOf(spec)
	first, cancel := context.WithTimeout(ctx, c.limits.first)
	step, err := probeNode(first, c.guard, wanted, spec.TLS, address)
	cancel()
	switch driver.ClassOf(err) {
	case "", driver.ClassNoCredential: // checkReferences has reported the file
		return Finding{}
	case driver.ClassRefusedAddress: // upstream.allow is not about devices
		return Finding{Text: "not tested, because upstream.allow does not include this address; devices are relayed there all the same"}
	}
	if ours := (*driver.Error)(nil); errors.As(err, &ours) {
		return Finding{Text: ours.Detail}
	}
	link := cause.Link{Address: address, TLS: wanted.tls, ProxyHeader: wanted.proxyHeader, Step: step}
	if wanted.tls {
		link.ServerName = spec.TLS.ServerName
	}
	why := cause.Node(err, link)
	switch why.Reason {
	case cause.CertificateName, cause.CertificateAuthority, cause.CertificateExpired, cause.CertificateInvalid, cause.WantsCertificate:
		return Finding{Text: why.Text}
	}
	if text := c.findWay(ctx, spec, address); text != "" {
		return Finding{Text: text, Wrong: true}
	}
	return Finding{Text: why.Text}
}

// findWay tries the other ways to connect and says what to change, "" if none works.
func (c *Checker) findWay(ctx context.Context, spec *fsm.ClusterSpec, address string) string {
	textIfAnswered := func(ctx context.Context, w way, text string) string {
		if _, err := probeNode(ctx, c.guard, w, unverified(spec), address); err != nil {
			return ""
		}
		return text
	}
	wanted := wayOf(spec)
	headerText := "the port expects a PROXY header (--proxy-protocol v2)"
	if wanted.proxyHeader {
		headerText = "the port does not accept a PROXY header (--proxy-protocol none)"
	}
	tlsText := "the port expects TLS (--tls)"
	if wanted.tls {
		tlsText = "the port does not use TLS (--tls=false)"
	}
	single, cancel := context.WithTimeout(ctx, c.limits.second)
	defer cancel()
	answers := make(chan string, 2)
	go func() { answers <- textIfAnswered(single, way{!wanted.tls, wanted.proxyHeader}, tlsText) }()
	go func() { answers <- textIfAnswered(single, way{wanted.tls, !wanted.proxyHeader}, headerText) }()
	found := ""
	for range 2 {
		if text := <-answers; text != "" {
			found = text
			cancel() // the other one may wait for an answer in vain
		}
	}
	if found != "" {
		return found
	}
	return textIfAnswered(ctx, way{!wanted.tls, !wanted.proxyHeader}, tlsText+", and "+headerText)
}
