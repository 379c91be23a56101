{{- if .Values.networkPolicy.enabled }}
# Who may open a connection to a gateway. Probes come from the node and are let in by Kubernetes itself. What gateways may reach is not
# bounded here, since it is your brokers: add egress to them, to DNS and to the gateways themselves where you want that.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "turnout.name" . }}
  labels:
    {{- include "turnout.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "turnout.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Devices, from everywhere.
    - ports:
        {{- range .Values.listeners }}
        - port: {{ .name }}
        {{- end }}
    # The gateways among themselves, and nobody else.
    - from:
        - podSelector:
            matchLabels:
              {{- include "turnout.selector" . | nindent 14 }}
      ports:
        - port: peer
        - port: gossip
        - port: gossip-udp
          protocol: UDP
    # The admin API. Gateways send each other what has to be sent by the peer port.
    {{- with .Values.networkPolicy.adminFrom }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - port: admin
    {{- end }}
{{- end }}
