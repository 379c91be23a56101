---
# Source: turnout/templates/networkpolicy.yaml
# Who may open a connection to a gateway. Probes come from the node and are let in by Kubernetes itself. What gateways may reach is not
# bounded here, since it is your brokers: add egress to them, to DNS and to the gateways themselves where you want that.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: turnout
  labels:
    app.kubernetes.io/name: turnout
    app.kubernetes.io/instance: "turnout"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: turnout
  policyTypes: [Ingress]
  ingress:
    # Devices, from everywhere.
    - ports:
        - port: mqtt
        - port: mqtts
    # The gateways among themselves, and nobody else.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: turnout
      ports:
        - port: peer
        - port: gossip
        - port: gossip-udp
          protocol: UDP
    # The admin API. Gateways send each other what has to be sent by the peer port.
    - from:
        - podSelector:
            matchLabels:
              turnout-admin: "true"
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - port: admin

