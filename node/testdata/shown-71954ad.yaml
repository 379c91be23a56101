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
    forwarded: null
    role: ""
    clusters: []
    users: []
    max_packet_bytes: 0
  - name: mqtts
    address: 127.0.0.1:8883
    tls:
      cert_file: c.pem
      key_file: k.pem
      client_ca_file: ca.pem
      client_crl_files: []
      client_auth: ""
      min_version: ""
      cipher_suites: []
      max_record_size: 0
      hand_over: false
    proxy_protocol: ""
    trusted: []
    connects_per_source: 0
    new_devices_per_source: 0
    websocket_path: ""
    websocket_origins: []
    forwarded: null
    role: ""
    clusters: []
    users: []
    max_packet_bytes: 0
connect_timeout: 10s
connect_wait: 0s
max_connect_bytes: 65536
strict: false
max_attempts: 4
dial_timeout: 3s
connack_timeout: 5s
max_sessions: 0
connects_per_second: 0
tls_handshakes: 1024
defer_accept: true
io_uring: true
tcp_user_timeout: 2m0s
source_addresses: []
takeover: true
connection_log_bytes: 33554432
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
  auto_tls: false
  invite_file: ""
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
upgrade:
  timeout: 10s
  keep_pid: auto
backup:
  dir: ""
  every: 24h0m0s
  keep: 7
webhook:
  url: ""
  secret_file: ""
  ca_file: ""
  batch_size: 500
  batch_interval: 1s
  buffer: 200000
  offline_after: 10s
  standard: false
registry:
  secret_file: ""
  ca_file: ""
  max_requests: 64
  standard: false
log:
  level: info
  format: text
