# Turnout on one machine, to try it as a whole: three gateways behind HAProxy, two EMQX clusters of two nodes, Prometheus and Grafana.
# It needs Docker Compose 2 (`docker compose version`). The docker-compose 1.29 of Debian 12 refuses this file.
#
#   make image IMAGE=turnout:local          # the gateways' image; the others are pulled
#   sudo deploy/compose/secrets.sh          # certificates, keys, tokens and passwords, each readable for the process that needs it
#   docker compose -f deploy/compose.yaml up -d
#   docker compose -f deploy/compose.yaml run --rm cli gateway list
#   docker compose -f deploy/compose.yaml run --rm cli cluster add west --management-url http://west-1.emqx:18083 --credential file:/run/secrets/emqx.credential
#   docker compose -f deploy/compose.yaml run --rm cli cluster add east --management-url http://east-1.emqx:18083 --credential file:/run/secrets/emqx.credential
#
# Devices connect to port 1883, or 8883 with TLS (deploy/compose/secrets/server.crt is the authority). Grafana is at http://127.0.0.1:3000
# (admin, deploy/compose/secrets/grafana.password), Prometheus at http://127.0.0.1:9090, the admin API at https://127.0.0.1:8080.
name: turnout

x-gateway: &gateway
  image: ${TURNOUT_IMAGE:-turnout:local}
  command: [serve, --config, /etc/turnout/turnout.yaml]
  restart: on-failure
  stop_grace_period: 25s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: {nofile: {soft: 16384, hard: 16384}}

x-gateway-environment: &gateway-environment
  # For the health check of the image.
  TURNOUT_URL: https://localhost:8080
  TURNOUT_CA_FILE: /run/secrets/server.crt

x-emqx: &emqx
  image: emqx/emqx:5.8.6
  restart: unless-stopped
  ulimits: {nofile: {soft: 65536, hard: 65536}}
  secrets:
    - {source: emqx-bootstrap, target: emqx.bootstrap}
  healthcheck:
    test: [CMD, /opt/emqx/bin/emqx, ctl, status]
    interval: 10s
    timeout: 20s
    retries: 6
    start_period: 60s

x-emqx-environment: &emqx-environment
  EMQX_API_KEY__BOOTSTRAP_FILE: /run/secrets/emqx.bootstrap
  EMQX_CLUSTER__DISCOVERY_STRATEGY: static

services:
  gw-1:
    <<: *gateway
    environment:
      <<: *gateway-environment
      TURNOUT_NAME: gw-1
      TURNOUT_PEER__ADVERTISE: gw-1:7400
      TURNOUT_PEER__GOSSIP_ADVERTISE: gw-1:7401
    volumes: ["./compose/turnout.yaml:/etc/turnout/turnout.yaml:ro", "gw-1:/var/lib/turnout", "backup:/backup"]
    secrets:
      - {source: gw-1-cert, target: peer.crt}
      - {source: gw-1-key, target: peer.key}
      - {source: peer-ca, target: peer-ca.crt}
      - {source: gossip-keys, target: gossip.keys}
      - {source: server-cert, target: server.crt}
      - {source: server-key, target: server.key}
      - {source: tokens, target: tokens.yaml}
      - {source: emqx-credential, target: emqx.credential}
    networks: [turnout]
  gw-2:
    <<: *gateway
    environment:
      <<: *gateway-environment
      TURNOUT_NAME: gw-2
      TURNOUT_PEER__ADVERTISE: gw-2:7400
      TURNOUT_PEER__GOSSIP_ADVERTISE: gw-2:7401
    volumes: ["./compose/turnout.yaml:/etc/turnout/turnout.yaml:ro", "gw-2:/var/lib/turnout", "backup:/backup"]
    secrets:
      - {source: gw-2-cert, target: peer.crt}
      - {source: gw-2-key, target: peer.key}
      - {source: peer-ca, target: peer-ca.crt}
      - {source: gossip-keys, target: gossip.keys}
      - {source: server-cert, target: server.crt}
      - {source: server-key, target: server.key}
      - {source: tokens, target: tokens.yaml}
      - {source: emqx-credential, target: emqx.credential}
    networks: [turnout]
  gw-3:
    <<: *gateway
    environment:
      <<: *gateway-environment
      TURNOUT_NAME: gw-3
      TURNOUT_PEER__ADVERTISE: gw-3:7400
      TURNOUT_PEER__GOSSIP_ADVERTISE: gw-3:7401
    volumes: ["./compose/turnout.yaml:/etc/turnout/turnout.yaml:ro", "gw-3:/var/lib/turnout", "backup:/backup"]
    secrets:
      - {source: gw-3-cert, target: peer.crt}
      - {source: gw-3-key, target: peer.key}
      - {source: peer-ca, target: peer-ca.crt}
      - {source: gossip-keys, target: gossip.keys}
      - {source: server-cert, target: server.crt}
      - {source: server-key, target: server.key}
      - {source: tokens, target: tokens.yaml}
      - {source: emqx-credential, target: emqx.credential}
    networks: [turnout]

  # `docker compose run --rm cli VERB`, with the role admin.
  cli:
    image: ${TURNOUT_IMAGE:-turnout:local}
    profiles: [cli]
    command: [status]
    healthcheck: {disable: true}
    environment:
      TURNOUT_URL: https://haproxy:8080
      TURNOUT_CA_FILE: /run/secrets/server.crt
      TURNOUT_TOKEN_FILE: /run/secrets/admin.token
    secrets:
      - {source: server-cert, target: server.crt}
      - {source: admin-token, target: admin.token}
    networks: [turnout]

  haproxy:
    image: haproxy:3.0
    restart: unless-stopped
    user: root # it gives up its rights by itself
    depends_on: [gw-1, gw-2, gw-3]
    ulimits: {nofile: {soft: 65536, hard: 65536}}
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro", "./compose/secrets/server.crt:/etc/haproxy/turnout-api-ca.pem:ro"]
    ports: ["1883:1883", "8883:8883", "127.0.0.1:8080:8080"]
    networks: [turnout]

  west-1:
    <<: *emqx
    environment:
      <<: *emqx-environment
      EMQX_NODE__NAME: emqx@west-1.emqx
      EMQX_NODE__COOKIE: west-nodes-know-each-other-by-this
      EMQX_CLUSTER__STATIC__SEEDS: "[emqx@west-1.emqx,emqx@west-2.emqx]"
    volumes: ["west-1:/opt/emqx/data"]
    networks: {turnout: {aliases: [west-1.emqx]}}
  west-2:
    <<: *emqx
    environment:
      <<: *emqx-environment
      EMQX_NODE__NAME: emqx@west-2.emqx
      EMQX_NODE__COOKIE: west-nodes-know-each-other-by-this
      EMQX_CLUSTER__STATIC__SEEDS: "[emqx@west-1.emqx,emqx@west-2.emqx]"
    volumes: ["west-2:/opt/emqx/data"]
    networks: {turnout: {aliases: [west-2.emqx]}}
  east-1:
    <<: *emqx
    environment:
      <<: *emqx-environment
      EMQX_NODE__NAME: emqx@east-1.emqx
      EMQX_NODE__COOKIE: east-nodes-know-each-other-by-this
      EMQX_CLUSTER__STATIC__SEEDS: "[emqx@east-1.emqx,emqx@east-2.emqx]"
    volumes: ["east-1:/opt/emqx/data"]
    networks: {turnout: {aliases: [east-1.emqx]}}
  east-2:
    <<: *emqx
    environment:
      <<: *emqx-environment
      EMQX_NODE__NAME: emqx@east-2.emqx
      EMQX_NODE__COOKIE: east-nodes-know-each-other-by-this
      EMQX_CLUSTER__STATIC__SEEDS: "[emqx@east-1.emqx,emqx@east-2.emqx]"
    volumes: ["east-2:/opt/emqx/data"]
    networks: {turnout: {aliases: [east-2.emqx]}}

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    volumes:
      - ./prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./prometheus/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - ./compose/secrets/server.crt:/etc/prometheus/turnout-api-ca.pem:ro
      - ./compose/secrets/metrics.token:/etc/prometheus/turnout-token:ro
      - prometheus:/prometheus
    ports: ["127.0.0.1:9090:9090"]
    networks: [turnout]

  grafana:
    image: grafana/grafana:12.0.0
    restart: unless-stopped
    depends_on: [prometheus]
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana.password
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    secrets:
      - {source: grafana-password, target: grafana.password}
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/turnout.json:/var/lib/grafana/dashboards/turnout.json:ro
      - grafana:/var/lib/grafana
    ports: ["127.0.0.1:3000:3000"]
    networks: [turnout]

networks:
  # The gateways trust PROXY headers from this network: deploy/compose/turnout.yaml names it too.
  turnout:
    ipam: {config: [{subnet: 10.213.83.0/24}]}

volumes:
  gw-1: {}
  gw-2: {}
  gw-3: {}
  backup: {}
  west-1: {}
  west-2: {}
  east-1: {}
  east-2: {}
  prometheus: {}
  grafana: {}

secrets:
  gw-1-cert: {file: ./compose/secrets/peers/gw-1.crt}
  gw-1-key: {file: ./compose/secrets/peers/gw-1.key}
  gw-2-cert: {file: ./compose/secrets/peers/gw-2.crt}
  gw-2-key: {file: ./compose/secrets/peers/gw-2.key}
  gw-3-cert: {file: ./compose/secrets/peers/gw-3.crt}
  gw-3-key: {file: ./compose/secrets/peers/gw-3.key}
  peer-ca: {file: ./compose/secrets/peers/ca.crt}
  gossip-keys: {file: ./compose/secrets/peers/gossip.keys}
  server-cert: {file: ./compose/secrets/server.crt}
  server-key: {file: ./compose/secrets/server.key}
  tokens: {file: ./compose/secrets/tokens.yaml}
  admin-token: {file: ./compose/secrets/admin.token}
  emqx-bootstrap: {file: ./compose/secrets/emqx.bootstrap}
  emqx-credential: {file: ./compose/secrets/emqx.credential}
  grafana-password: {file: ./compose/secrets/grafana.password}
