---
# Source: turnout/templates/monitoring/servicemonitor.yaml
# For the Prometheus operator, which must be there for this to be taken. The alert rules of deploy/prometheus/alerts.yaml are the spec of a
# PrometheusRule as they stand.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: turnout
  labels:
    app.kubernetes.io/name: turnout
    app.kubernetes.io/instance: "turnout"
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: turnout
      app.kubernetes.io/instance: "turnout"
      app.kubernetes.io/component: admin
  endpoints:
    - port: admin
      scheme: https
      path: /metrics
      interval: 15s
      # The alert rules and the dashboard take one job for one installation.
      relabelings:
        - action: replace
          sourceLabels: [__meta_kubernetes_namespace]
          targetLabel: job
          replacement: "turnout/${1}/turnout"
      authorization:
        credentials: {name: turnout-metrics, key: token}
      tlsConfig:
        serverName: turnout-admin
        ca: {secret: {name: turnout-server, key: ca.crt}}

