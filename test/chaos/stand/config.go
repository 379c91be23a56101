//go:build linux

package stand

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Ports inside the network.
const (
	mqttPort    = 1883
	apiPort     = 8080
	peerPort    = 7400
	gossipPort  = 7401
	managerPort = 18083
	controlPort = 9000
	statsPort   = 9001

	applicationPort = 1884
)

// dataDir is the data directory of the gateways' image, which is also what the configuration says where it says nothing.
const dataDir = "/var/lib/turnout"

// credential is that of every management API, handed to the gateways in the environment.
const (
	credential     = "chaos:chaos-secret"
	credentialName = "BROKER_CREDENTIAL"
)

// Where the gateways find what makeSecrets made.
const (
	peersDir   = "/config/peers"
	tokensFile = "/config/tokens.yaml"
	secretFile = "/config/secret" // signs requests to the webhook and the registry
)

// makeSecrets has the product make what operators run it with: an authority for the gateways, a certificate for each, a gossip key, and a token.
func (s *Stand) makeSecrets(ctx context.Context) error {
	dir := filepath.Join(s.dir, "config", filepath.Base(peersDir))
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Chown(dir, userID, userID)); err != nil {
		return err
	}
	turnout := func(args ...string) (string, error) {
		return docker(ctx, append([]string{"run", "--rm", "--label", label, "--network", "none", "--volume", dir + ":" + peersDir, s.options.Turnout}, args...)...)
	}
	args := []string{"gateway", "init-tls", "--dir", peersDir}
	for n := 1; n <= mostGateways; n++ {
		args = append(args, gatewayName(n))
	}
	if _, err := turnout(args...); err != nil {
		return err
	}
	made, err := turnout("token", "new", "--name", "chaos", "--role", "admin")
	if err != nil {
		return err
	}
	token, hash, _ := strings.Cut(made, "\n")
	s.token = token
	return errors.Join(s.writeSecret(tokensFile, hash), s.writeSecret(secretFile, rand.Text()))
}

func (s *Stand) writeSecret(name, line string) error {
	file := filepath.Join(s.dir, "config", filepath.Base(name))
	return errors.Join(os.WriteFile(file, []byte(line+"\n"), 0o600), os.Chown(file, userID, userID))
}

func gatewayName(n int) string { return fmt.Sprintf("gw-%d", n) }

// gatewayConfig is the configuration of one gateway. The first three found the cluster. The admin API has no TLS, which the load balancer's checks and
// the clients would not notice.
func gatewayConfig(name, address string, join []string) string {
	return fmt.Sprintf(`name: %s
listeners:
  - {name: mqtt, address: "0.0.0.0:%d"}
  - {name: apps, address: "0.0.0.0:%[11]d", role: application, users: [backend],
     clusters: [app-1, app-2, app-3, app-4, app-5]}
api: {address: "0.0.0.0:%[3]d", tokens_file: %[9]s, insecure: true}
peer:
  address: "0.0.0.0:%[4]d"
  advertise: "%[5]s:%[4]d"
  tls: {cert_file: %[10]s/%[1]s.crt, key_file: %[10]s/%[1]s.key, ca_file: %[10]s/ca.crt}
  gossip_address: "0.0.0.0:%[6]d"
  gossip_advertise: "%[5]s:%[6]d"
  gossip_keys_file: %[10]s/gossip.keys
  join: [%[7]s]
  expect: %[8]d
upstream: {allow: ["10.0.0.0/8"]}
bootstrap: {unknown: {policy: weighted}}
upgrade: {timeout: 1m}
`, name, mqttPort, apiPort, peerPort, address, gossipPort, strings.Join(join, ", "), voters, tokensFile, peersDir,
		applicationPort)
}

// backendConfig is the part of the configuration for the webhook and the registry, which the load serves at url.
func backendConfig(url string, offlineAfter time.Duration) string {
	return fmt.Sprintf(`webhook: {url: "%s/webhook", secret_file: %s, offline_after: %s}
registry: {secret_file: %[2]s}
`, url, secretFile, offlineAfter)
}

// haproxyConfig balances devices and operators over the gateways. Whether a gateway gets any is what its /readyz says.
func haproxyConfig(gateways []*Gateway) string {
	var b strings.Builder
	b.WriteString(`global
    maxconn 8000
defaults
    mode tcp
    timeout connect 1s
    timeout client 1h
    timeout server 1h
    timeout check 1s
    retries 3
    option redispatch 1
    option httpchk GET /readyz
`)
	for _, f := range []struct {
		name    string
		port    int
		balance string
	}{{"devices", mqttPort, "leastconn"}, {"admin", apiPort, "roundrobin"}, {"apps", applicationPort, "roundrobin"}} {
		fmt.Fprintf(&b, "listen %s\n    bind :%d\n    balance %s\n", f.name, f.port, f.balance)
		for _, g := range gateways {
			fmt.Fprintf(&b, "    server %s %s:%d check port %d inter 300ms fall 2 rise 2\n", g.Name, g.Address, f.port, apiPort)
		}
	}
	return b.String()
}
