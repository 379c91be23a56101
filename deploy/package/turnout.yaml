# A gateway that serves this machine alone: it listens on loopback, so it needs neither TLS nor tokens.
# /usr/share/doc/turnout/docs/reference/configuration.md explains every key, and /usr/share/doc/turnout/examples has one gateway of three.
# Check a change with `turnout config check /etc/turnout/turnout.yaml`, then `systemctl restart turnout`.
name: gw-1
data_dir: /var/lib/turnout
listeners:
  - {name: mqtt, address: "127.0.0.1:1883"}
api: {address: "127.0.0.1:8080"}
peer: {address: "127.0.0.1:7400", gossip_address: "127.0.0.1:7401", expect: 1}
# The gateway tests brokers on this machine and elsewhere. Without this key it tests none on loopback.
upstream: {allow: ["0.0.0.0/0", "::/0"]}
bootstrap: {identity: "{client_id}", unknown: {policy: refuse}}
# The unit waits 145 s for a stop: TimeoutStopSec must be 5 s over timeout.
max_sessions: 50000
shutdown: {close_rate: 500, timeout: 2m20s}
# Scheduled backups. The unit lets the gateway write this directory; docs/tasks/backup.md says how to use another one.
# backup: {dir: /var/backups/turnout, every: 24h, keep: 7}
