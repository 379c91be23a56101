//go:build integration

package deploy

import "testing"

// TestOwnCertificates starts three gateways with the files that the security page creates, and tries their tokens.
func TestOwnCertificates(t *testing.T) {
	t.Parallel()
	binary(t)
	runManual(t, append(manualExamples(read(t, "docs/tasks/security.md")), manualExample{commands: securedGateways}))
}

const securedGateways = `turnout token new --name read --role read | sed -n -e '1w read.token' -e 2p >>tokens.yaml
for i in 1 2 3; do
  cat >gw-$i.yaml <<YAML
name: gw-$i
data_dir: $PWD/gw-$i
listeners:
  - {name: mqtts, address: "127.0.0.1:888$i", tls: {cert_file: $PWD/server.crt, key_file: $PWD/server.key}}
api:
  address: "127.0.0.1:808$i"
  tls: {cert_file: $PWD/server.crt, key_file: $PWD/server.key}
  tokens_file: $PWD/tokens.yaml
peer:
  address: "127.0.1.$i:7400"
  tls: {cert_file: $PWD/peers/gw-$i.crt, key_file: $PWD/peers/gw-$i.key, ca_file: $PWD/peers/ca.crt}
  gossip_address: "127.0.1.$i:7401"
  gossip_keys_file: $PWD/peers/gossip.keys
  join: ["127.0.1.1:7401", "127.0.1.2:7401", "127.0.1.3:7401"]
  expect: 3
upstream: {allow: ["127.0.0.0/8"]}
YAML
  turnout config check gw-$i.yaml
  turnout serve --config gw-$i.yaml >gw-$i.log 2>&1 &
done
export TURNOUT_URL=https://localhost:8081 TURNOUT_CA_FILE=server.crt TURNOUT_TOKEN_FILE=admin.token
for i in 1 2 3; do until turnout health --ready --url https://localhost:808$i; do sleep 1; done; done
turnout gateway list
turnout cluster add west --node w1=127.0.0.1:1883
turnout cluster list --token-file read.token
turnout device assign meter-1 west --token-file read.token  # fails: forbidden
curl -fsS --cacert server.crt $TURNOUT_URL/v1/status        # fails: 401
curl -fsS --cacert server.crt -H "Authorization: Bearer $(cat read.token)" $TURNOUT_URL/v1/status
kill $(jobs -p); wait
`
