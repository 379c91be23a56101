{{- if .Values.monitoring.enabled }}
# For the Prometheus operator, which must be there for this to be taken. The alert rules of deploy/prometheus/alerts.yaml are the spec of a
# PrometheusRule as they stand.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "turnout.name" . }}
  labels:
    {{- include "turnout.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "turnout.labels" . | nindent 6 }}
      app.kubernetes.io/component: admin
  endpoints:
    - port: admin
      scheme: https
      path: /metrics
      interval: {{ .Values.monitoring.interval }}
      # The alert rules and the dashboard take one job for one installation.
      relabelings:
        - action: replace
          sourceLabels: [__meta_kubernetes_namespace]
          targetLabel: job
          replacement: {{ .Values.monitoring.job | default (printf "turnout/${1}/%s" .Release.Name) | quote }}
      authorization:
        credentials: {name: {{ .Values.monitoring.tokenSecretName }}, key: token}
      tlsConfig:
        serverName: {{ include "turnout.name" . }}-admin
        ca: {secret: {name: {{ .Values.api.tlsSecretName }}, key: ca.crt}}
{{- end }}
