name: gw-1
zone: ""
data_dir: /var/lib/turnout
listeners:
  - name: mqtt
    address: 127.0.0.1:1883
    tls: null
    proxy_protocol: ""
    trusted: []
    connects_per_source: 0
    new_devices_per_source: 0
    websocket_path: ""
    websocket_origins: []
  - name: mqtts
    address: 127.0.0.1:8883
    tls:
      cert_file: c.pem
      key_file: k.pem
      client_ca_file: ca.pem
      client_auth: ""
      min_version: ""
    proxy_protocol: ""
    trusted: []
    connects_per_source: 0
    new_devices_per_source: 0
    websocket_path: ""
    websocket_origins: []
connect_timeout: 10s
max_connect_bytes: 65536
strict: false
max_attempts: 4
dial_timeout: 3s
connack_timeout: 5s
max_sessions: 0
connects_per_second: 0
tls_handshakes: 1024
defer_accept: true
tcp_user_timeout: 2m0s
source_addresses: []
api:
  address: 127.0.0.1:8080
  tls:
    cert_file: ""
    key_file: ""
  tokens_file: ""
  insecure: false
  metrics_public: false
peer:
  address: 127.0.0.1:7400
  advertise: ""
  tls:
    cert_file: ""
    key_file: ""
    ca_file: ""
    shared_certificate: false
  gossip_address: 127.0.0.1:7401
  gossip_advertise: ""
  gossip_keys_file: ""
  gossip_allow: []
  join: []
  expect: 1
  insecure: false
upstream:
  allow: []
bootstrap:
  identity: '{client_id}'
  unknown:
    policy: refuse
    cluster: ""
shutdown:
  delay: 0s
  close_rate: 500
  timeout: 25s
  server_reference: ""
backup:
  dir: ""
  every: 24h0m0s
  keep: 7
log:
  level: info
  format: text
