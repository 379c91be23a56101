package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// DriverRecognizer is a ClusterChecker that can tell broker products apart.
type DriverRecognizer interface {
	// RecognizeDriver returns the driver for the product at the management URLs, "" if it knows none. It takes seconds.
	RecognizeDriver(ctx context.Context, spec fsm.ClusterSpec) string
}

const guessedDriver = "no URL answers, so EMQX 5 or 6 is assumed; for another product set emqx4, rabbitmq or vernemq"

// chooseDriver returns the driver of a request, which may have left it out. guessed says that the brokers did not tell.
func (a *API) chooseDriver(
	ctx context.Context, name fsm.ClusterName, sent client.ClusterSpec, revision int,
) (driver string, guessed bool) {
	if sent.Driver != "" {
		return sent.Driver, false
	}
	if slices.ContainsFunc(sent.ManagementURLs, fsm.IsDNSURL) {
		return fsm.DriverDNS, false
	}
	topo := a.tables.Topology()
	cmd := fsm.PutCluster{Name: name, Spec: mergeSpec(topo, name, sent, revision)}
	recognizer, ok := a.opts.ClusterChecker.(DriverRecognizer)
	if !ok || cmd.Validate() != nil {
		return cmd.Spec.Driver, false
	}
	driver = recognizer.RecognizeDriver(ctx, cmd.Spec)
	if stored := topo.Cluster(name); stored != nil && stored.Spec.HasManagementAPI() {
		driver = cmp.Or(driver, stored.Spec.Driver) // an outage must not change it
	}
	return cmp.Or(driver, cmd.Spec.Driver), driver == ""
}

// warnOfCertificate returns the warning for a request that sets a client certificate. stored may be nil.
func warnOfCertificate(stored *fsm.Cluster, sent *client.UpstreamTLS) string {
	if sent == nil || sent.Cert == "" || stored != nil && stored.Spec.TLS != nil && stored.Spec.TLS.Cert == sent.Cert {
		return ""
	}
	return "gateways present this certificate for every device: a broker that takes identities from certificates " +
		"gives every client the gateway's rights, so make sure that it still checks each device's own credentials"
}

// warnOfStopping says why a drained node of this cluster is not safe to stop.
func warnOfStopping(c *fsm.Cluster) string {
	if c.Spec.Driver != fsm.DriverRabbitMQ {
		return ""
	}
	return "a drained RabbitMQ node is not safe to stop: the classic queue of a persistent session stays on the " +
		"device's first node, and while that is down the device cannot subscribe and its messages are lost"
}
