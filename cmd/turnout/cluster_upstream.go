package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// upstreamFlags say how gateways connect to the nodes of a broker cluster.
type upstreamFlags struct {
	tls, insecure          bool
	handOver               bool
	serverName, ca, header string
	cert, key              string
	connects, nodeConnects uint32
}

func (k *upstreamFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&k.tls, "tls", false, "connect to the nodes with TLS; --tls=false switches back to plain TCP")
	f.StringVar(&k.serverName, "tls-server-name", "", "server `NAME` to request and verify (default: the host of the node's address)")
	f.StringVar(&k.ca, "tls-ca", "", "`REFERENCE` to the CA certificates to trust instead of the system's, in PEM: env:NAME or file:/path, read on every gateway")
	f.BoolVar(&k.insecure, "tls-insecure", false, "do not verify the certificates of the nodes")
	f.StringVar(&k.cert, "tls-cert", "", "`REFERENCE` to the client certificate that gateways present to the nodes, "+
		"in PEM: env:NAME or file:/path; '' removes it. Warning: a broker that takes identities from certificates "+
		"gives every client the gateway's rights")
	f.StringVar(&k.key, "tls-key", "", "`REFERENCE` to the private key of --tls-cert; both reload when they change")
	f.BoolVar(&k.handOver, "tls-hand-over", false, "keep new TLS connections to the nodes when a gateway is upgraded; "+
		"after the handshake they use Turnout's record layer instead of Go's")
	choiceFlag(c, &k.header, "proxy-protocol", "", "PROXY protocol header that tells a node the address of the device", "v2", "none")
	f.Uint32Var(&k.connects, "connects-per-second", 0, "maximum `NUMBER` of CONNECTs that all gateways together send to the cluster per second; 0 means no limit")
	f.Uint32Var(&k.nodeConnects, "node-connects-per-second", 0, "maximum `NUMBER` of CONNECTs to each node per second; 0 means no limit")
}

// layOver writes the given flags into a spec.
func (k *upstreamFlags) layOver(spec *client.ClusterSpec, changed func(string) bool) error {
	if changed("tls") {
		switch {
		case !k.tls:
			spec.TLS = nil
		case spec.TLS == nil:
			spec.TLS = &client.UpstreamTLS{}
		}
	}
	if slices.ContainsFunc([]string{"tls-server-name", "tls-ca", "tls-insecure"}, changed) && spec.TLS == nil {
		return usageError("--tls-server-name, --tls-ca and --tls-insecure need --tls")
	}
	if (changed("tls-cert") || changed("tls-key")) && spec.TLS == nil {
		return usageError("--tls-cert and --tls-key need --tls")
	}
	if changed("tls-hand-over") {
		if spec.TLS == nil {
			return usageError("--tls-hand-over needs --tls; plain connections are always handed over")
		}
		spec.TLS.HandOver = k.handOver
	}
	if changed("tls-cert") {
		spec.TLS.Cert = k.cert
	}
	if changed("tls-key") || changed("tls-cert") && k.cert == "" {
		spec.TLS.Key = k.key
	}
	if changed("tls-server-name") {
		spec.TLS.ServerName = k.serverName
	}
	if changed("tls-ca") {
		spec.TLS.CA = k.ca
	}
	if changed("tls-insecure") {
		spec.TLS.Insecure = k.insecure
	}
	if changed("proxy-protocol") {
		spec.ProxyProtocol = k.header
		if k.header == "none" {
			spec.ProxyProtocol = ""
		}
	}
	if changed("connects-per-second") {
		spec.ConnectsPerSecond = k.connects
	}
	if changed("node-connects-per-second") {
		spec.NodeConnectsPerSecond = k.nodeConnects
	}
	return nil
}

// upstreamFields shows the settings that differ from plain TCP without limits.
func upstreamFields(s client.ClusterSpec) (fields []field) {
	if t := s.TLS; t != nil {
		fields = append(fields, field{"tls", "yes"}, field{"tls server name", t.ServerName}, field{"tls ca", t.CA}, field{"tls insecure", yes(t.Insecure)})
		if t.Cert != "" {
			fields = append(fields, field{"tls cert", t.Cert}, field{"tls key", t.Key})
		}
		if t.HandOver {
			fields = append(fields, field{"tls hand-over", "yes"})
		}
	}
	if s.ProxyProtocol != "" {
		fields = append(fields, field{"proxy protocol", s.ProxyProtocol})
	}
	if s.ConnectsPerSecond > 0 {
		fields = append(fields, field{"connects per second", number(s.ConnectsPerSecond)})
	}
	if s.NodeConnectsPerSecond > 0 {
		fields = append(fields, field{"node connects per second", number(s.NodeConnectsPerSecond)})
	}
	return fields
}
