# /etc/turnout/turnout.yaml of one gateway of three on hosts of their own, behind the load balancer of deploy/haproxy.cfg or deploy/nginx.conf.
# Adapt name, peer.advertise and peer.gossip_advertise on each host, and peer.join and trusted for your network.
# Without a load balancer, delete proxy_protocol and trusted: with them, the gateway accepts no direct connection.
# Then run `turnout config check` on this file. docs/reference/configuration.md has every key.
name: gw-1
data_dir: /var/lib/turnout
listeners:
  - {name: mqtt, address: "0.0.0.0:1883", proxy_protocol: require, trusted: ["10.0.0.0/24"]}
  - name: mqtts
    address: "0.0.0.0:8883"
    proxy_protocol: require
    trusted: ["10.0.0.0/24"]
    tls: {cert_file: /etc/turnout/server.crt, key_file: /etc/turnout/server.key}
max_sessions: 50000
api:
  address: "0.0.0.0:8080"
  tls: {cert_file: /etc/turnout/server.crt, key_file: /etc/turnout/server.key}
  tokens_file: /etc/turnout/tokens.yaml
peer:
  address: "0.0.0.0:7400"
  advertise: "gw-1.turnout.internal:7400"
  tls: {cert_file: /etc/turnout/peer.crt, key_file: /etc/turnout/peer.key, ca_file: /etc/turnout/peer-ca.crt}
  gossip_address: "0.0.0.0:7401"
  gossip_advertise: "10.0.1.11:7401"
  gossip_keys_file: /etc/turnout/gossip.keys
  join: ["gw-1.turnout.internal:7401", "gw-2.turnout.internal:7401", "gw-3.turnout.internal:7401"]
  expect: 3
# 50000 connections / 500 a second + 10 s = 110 s, and a quarter more. TimeoutStopSec of the unit is 5 s over timeout.
shutdown: {delay: 10s, close_rate: 500, timeout: 2m20s}
log: {format: json}
# Scheduled backups. The unit lets the gateway write this directory; docs/tasks/backup.md says how to use another one.
# backup: {dir: /var/backups/turnout, every: 24h, keep: 7}
