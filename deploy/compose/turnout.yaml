# The configuration of all three gateways of deploy/compose.yaml, which adds to it by environment what differs: name, peer.advertise and
# peer.gossip_advertise.
data_dir: /var/lib/turnout
listeners:
  - {name: mqtt, address: "0.0.0.0:1883", proxy_protocol: require, trusted: ["10.213.83.0/24"]}
  - name: mqtts
    address: "0.0.0.0:8883"
    proxy_protocol: require
    trusted: ["10.213.83.0/24"]
    tls: {cert_file: /run/secrets/server.crt, key_file: /run/secrets/server.key}
max_sessions: 5000
api:
  address: "0.0.0.0:8080"
  tls: {cert_file: /run/secrets/server.crt, key_file: /run/secrets/server.key}
  tokens_file: /run/secrets/tokens.yaml
peer:
  address: "0.0.0.0:7400"
  tls: {cert_file: /run/secrets/peer.crt, key_file: /run/secrets/peer.key, ca_file: /run/secrets/peer-ca.crt}
  gossip_address: "0.0.0.0:7401"
  gossip_keys_file: /run/secrets/gossip.keys
  join: ["gw-1:7401", "gw-2:7401", "gw-3:7401"]
  expect: 3
# 5000 sessions / 500 a second + 5 s = 15 s, and a quarter more. stop_grace_period is 5 s over timeout.
shutdown: {delay: 5s, close_rate: 500, timeout: 20s}
bootstrap: {unknown: {policy: weighted}}
# All gateways share this volume, and the leader writes to it.
backup: {dir: /backup, every: 24h, keep: 7}
