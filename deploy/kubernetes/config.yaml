---
# Source: turnout/templates/config.yaml
# The configuration of every gateway. What differs comes from the environment of the pod: name, advertised addresses, the files of peer.tls
# (statefulset.yaml). Settings that are replicated, such as the policy for unknown devices, are changed by the admin API later on.
# shutdown.timeout is a quarter more than shutdown.delay + max_sessions / shutdown.close_rate.
apiVersion: v1
kind: ConfigMap
metadata:
  name: turnout
  labels:
    app.kubernetes.io/name: turnout
    app.kubernetes.io/instance: "turnout"
data:
  turnout.yaml: |
    api:
      address: 0.0.0.0:8080
      tls:
        cert_file: /etc/turnout/server/tls.crt
        key_file: /etc/turnout/server/tls.key
      tokens_file: /etc/turnout/tokens/tokens.yaml
    data_dir: /var/lib/turnout
    listeners:
    - address: 0.0.0.0:1883
      name: mqtt
    - address: 0.0.0.0:8883
      name: mqtts
      tls:
        cert_file: /etc/turnout/server/tls.crt
        key_file: /etc/turnout/server/tls.key
    log:
      format: json
    max_sessions: 50000
    peer:
      address: 0.0.0.0:7400
      expect: 3
      gossip_address: 0.0.0.0:7401
      gossip_keys_file: /etc/turnout/peer/gossip.keys
      join:
      - turnout-0.turnout-peers:7401
      - turnout-1.turnout-peers:7401
      - turnout-2.turnout-peers:7401
      tls:
        ca_file: /etc/turnout/peer/ca.crt
    shutdown:
      close_rate: 500
      delay: 30s
      timeout: 163s

