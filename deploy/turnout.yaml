# A gateway that serves this machine alone: everything listens on loopback, so neither TLS nor tokens are asked for.
# docs/reference/configuration.md explains every key; docs/getting-started/first-cluster.md makes three gateways out of it.
name: gw-1
data_dir: ./turnout-data
listeners:
  - {name: mqtt, address: "127.0.0.1:1883"}
api: {address: "127.0.0.1:8080"}
peer: {address: "127.0.0.1:7400", gossip_address: "127.0.0.1:7401", expect: 1}
upstream: {allow: ["127.0.0.0/8"]}
bootstrap: {identity: "{client_id}", unknown: {policy: refuse}}
