package upstream

import (
	"cmp"
	"context"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/dial"
)

const probeParallel = 16

// probeMQTT asks the node at address whether it still serves MQTT. Any CONNACK is an answer.
func probeMQTT(ctx context.Context, g *driver.Guard, spec *fsm.ClusterSpec, address string) ProbeResult {
	// Any certificate will do: nothing secret is sent, and a node whose certificate has expired is not gone.
	switch _, err := probeNode(ctx, g, wayOf(spec), unverified(spec), address); {
	case err == nil:
		return ProbeAnswered
	case driver.ClassOf(err) == driver.ClassRefusedAddress:
		return ProbeRefused
	case driver.ClassOf(err) == driver.ClassNoCredential: // this gateway's fault, not the node's
		return ProbeNone
	}
	return ProbeSilent
}

// way is how to connect to the MQTT port of a node.
type way struct{ tls, proxyHeader bool }

func wayOf(spec *fsm.ClusterSpec) way {
	return way{spec.TLS != nil, spec.ProxyProtocol != fsm.ProxyNone}
}

// unverified returns the cluster's TLS settings, changed to accept any certificate.
func unverified(spec *fsm.ClusterSpec) *fsm.UpstreamTLS {
	t := *cmp.Or(spec.TLS, &fsm.UpstreamTLS{})
	t.CA, t.Insecure = "", true
	return &t
}

// probeNode probes through the guard. The error is of type *Error if there was no connection or the CA cannot be read;
// otherwise it is that of the connection, for package cause.
func probeNode(ctx context.Context, g *driver.Guard, w way, t *fsm.UpstreamTLS, address string) (step cause.Step, err error) {
	target := dial.Target{Address: address, ProxyHeader: w.proxyHeader}
	if w.tls {
		if target.TLS, err = dial.TLSConfig(t, address); err != nil {
			return cause.Connecting, driver.ReferenceError(t.CA, err)
		}
	}
	_, step, err = dial.Dialer(g.DialContext).Probe(ctx, target)
	return step, err
}

// probeAll probes nodes of a cluster, some at a time, and returns when all have a result.
func probeAll(ctx context.Context, g *driver.Guard, spec *fsm.ClusterSpec, nodes []fsm.Node) map[fsm.NodeName]ProbeResult {
	var (
		mu    sync.Mutex // guards out
		out   = make(map[fsm.NodeName]ProbeResult, len(nodes))
		wg    sync.WaitGroup
		slots = make(chan struct{}, probeParallel)
	)
	for _, n := range nodes {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			r := probeMQTT(ctx, g, spec, n.Address)
			mu.Lock()
			defer mu.Unlock()
			out[n.Name] = r
		})
	}
	wg.Wait()
	return out
}
