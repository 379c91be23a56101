package api

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) registerClusterCheck() {
	register(a, RoleAdmin, op("check-cluster", http.MethodPost, "/v1/clusters/{cluster}/check",
		"Test settings of a broker cluster from this gateway without storing them: files, credentials, management URLs, nodes and the channel"), a.checkCluster)
}

// NamedClusterChecker is a ClusterChecker that needs to know which stored cluster a spec would replace.
type NamedClusterChecker interface {
	CheckNamedCluster(ctx context.Context, name fsm.ClusterName, spec fsm.ClusterSpec) []client.ClusterFinding
}

type checkClusterInput struct {
	ClusterPath
	RevisionParams
	Body client.ClusterSpec
	host string // by which the client reaches this gateway
}

// Resolve implements huma.Resolver.
func (in *checkClusterInput) Resolve(ctx huma.Context) []error {
	in.host = ctx.Host()
	return nil
}

func (a *API) checkCluster(ctx context.Context, in *checkClusterInput) (*answer[client.ClusterCheck], error) {
	index := a.tables.Index()
	name, revision := fsm.ClusterName(in.Cluster), knownRevision[client.ClusterSpec](ctx, in.RevisionParams)
	driver, guessed := a.chooseDriver(ctx, name, in.Body, revision)
	in.Body.Driver = driver
	cmd := fsm.PutCluster{Name: name, Spec: mergeSpec(a.tables.Topology(), name, in.Body, revision)}
	if err := cmd.Validate(); err != nil {
		return nil, err
	}
	found := a.ownURLs(cmd.Spec.ManagementURLs, in.host)
	if named, ok := a.opts.ClusterChecker.(NamedClusterChecker); ok && len(found) == 0 {
		found = named.CheckNamedCluster(ctx, name, cmd.Spec)
	} else if len(found) == 0 && a.opts.ClusterChecker != nil {
		found = a.opts.ClusterChecker.CheckCluster(ctx, cmd.Spec)
	}
	if guessed && len(found) > 0 && !slices.ContainsFunc(found, func(f client.ClusterFinding) bool { return f.Wrong }) {
		found = append(found, client.ClusterFinding{Location: "body.driver", Message: guessedDriver})
	}
	if found == nil {
		found = []client.ClusterFinding{}
	}
	return list(index, client.ClusterCheck{Driver: driver, Findings: found}), nil
}

// ownURLs finds management URLs that lead to the admin API of a gateway. People mistake one for the other.
func (a *API) ownURLs(urls []string, host string) (found []client.ClusterFinding) {
	own := []string{plainHost(host)}
	self := a.opts.Gateways.Status().ID
	for _, g := range a.tables.Topology().Gateways {
		// The loopback address of another gateway is another host.
		if at := plainHost(g.APIAddress); string(g.ID) == self || !strings.HasPrefix(at, "loopback:") {
			own = append(own, at)
		}
	}
	for i, raw := range urls {
		u, err := url.Parse(raw)
		if err != nil {
			continue // the tables refuse it
		}
		port := u.Port()
		if port == "" {
			port = map[string]string{"http": "80", "https": "443"}[u.Scheme]
		}
		if slices.Contains(own, plainHost(net.JoinHostPort(u.Hostname(), port))) {
			found = append(found, client.ClusterFinding{
				Location: fmt.Sprintf("body.management_urls[%d]", i), Wrong: true,
				Message: "this is the admin API of a gateway; --management-url is for the management API of the brokers, and --gateway-url for the gateway",
			})
		}
	}
	return found
}

// plainHost returns "host:port" in a form that can be compared: all names of the loopback interface are the same.
func plainHost(hostport string) string {
	host, port, err := net.SplitHostPort(hostport)
	if err != nil {
		return hostport
	}
	if ip, err := netip.ParseAddr(host); strings.EqualFold(host, "localhost") || err == nil && ip.Unmap().IsLoopback() {
		host = "loopback"
	}
	return strings.ToLower(host) + ":" + port
}
