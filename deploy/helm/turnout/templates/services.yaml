{{- $name := include "turnout.name" . }}
{{- $applications := include "turnout.applicationListeners" . | fromJsonArray }}
{{- $internal := include "turnout.internalListeners" . | fromJsonArray }}
# How the gateways find each other. A gateway is found before it is ready: it becomes ready by finding the others.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels:
    {{- include "turnout.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "turnout.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: 7400, targetPort: peer}
    - {name: gossip, port: 7401, targetPort: gossip}
    - {name: gossip-udp, port: 7401, targetPort: gossip-udp, protocol: UDP}
{{- if lt (len $internal) (len .Values.listeners) }}
---
# For devices. Only gateways that are ready get new ones; any gateway may take any device.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "turnout.labels" . | nindent 4 }}
    app.kubernetes.io/component: devices
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  {{- if ne .Values.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ .Values.service.externalTrafficPolicy }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    {{- include "turnout.selector" . | nindent 4 }}
  ports:
    {{- range .Values.listeners }}
    {{- if not (has .name $internal) }}
    - {name: {{ .name }}, port: {{ .port }}, targetPort: {{ .name }}}
    {{- end }}
    {{- end }}
{{- end }}
{{- if $applications }}
---
# For applications, inside of the cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-apps
  labels:
    {{- include "turnout.labels" . | nindent 4 }}
    app.kubernetes.io/component: applications
spec:
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "turnout.selector" . | nindent 4 }}
  ports:
    {{- range .Values.listeners }}
    {{- if has .name $applications }}
    - {name: {{ .name }}, port: {{ .port }}, targetPort: {{ .name }}}
    {{- end }}
    {{- end }}
{{- end }}
---
# For operators and Prometheus, inside of the cluster. It needs a token all the same.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  labels:
    {{- include "turnout.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
spec:
  selector:
    {{- include "turnout.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 8080, targetPort: admin}
