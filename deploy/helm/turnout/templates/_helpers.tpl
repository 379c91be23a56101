{{/* The base of all names: the release's name, with the chart's unless it is in there. Pods are <base>-0 and so on. */}}
{{- define "turnout.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-{{ .Chart.Name }}{{ end -}}
{{- end }}

{{/* What selects the pods of a release. One release in a namespace is found by the name alone. */}}
{{- define "turnout.selector" -}}
app.kubernetes.io/name: turnout
{{- if ne .Release.Name "turnout" }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}
{{- end }}

{{/* Gateways that found the cluster together. */}}
{{- define "turnout.expect" -}}
{{ min 3 .Values.replicas }}
{{- end }}

{{/* Seconds that a stop may take: a quarter more than the delay and the closing of all sessions. */}}
{{- define "turnout.timeout" -}}
{{ ceil (mulf 1.25 (addf .Values.shutdown.delaySeconds (divf .Values.maxSessions .Values.shutdown.closeRate))) }}
{{- end }}

{{/* Where a listener finds its certificate. The admin API's Secret is mounted once. */}}
{{- define "turnout.listenerTLS" -}}
{{- if eq .listener.tls.secretName .root.Values.api.tlsSecretName }}/etc/turnout/server{{ else }}/etc/turnout/tls-{{ .listener.name }}{{ end -}}
{{- end }}

{{/* turnout.yaml of every gateway. */}}
{{- define "turnout.config" -}}
{{- $name := include "turnout.name" . }}
{{- $listeners := list }}
{{- range .Values.listeners }}
{{- $l := dict "name" .name "address" (printf "0.0.0.0:%v" .port) }}
{{- if .tls }}
{{- $dir := include "turnout.listenerTLS" (dict "listener" . "root" $) }}
{{- $tls := dict "cert_file" (printf "%s/tls.crt" $dir) "key_file" (printf "%s/tls.key" $dir) }}
{{- if .tls.clientCASecretName }}
{{- $_ := set $tls "client_ca_file" (printf "/etc/turnout/clients-%s/ca.crt" .name) }}
{{- end }}
{{- $_ := set $l "tls" $tls }}
{{- end }}
{{- $listeners = append $listeners (mergeOverwrite $l (deepCopy (default dict .config))) }}
{{- end }}
{{- $join := list }}
{{- if gt (int .Values.replicas) 1 }}
{{- range until (int (include "turnout.expect" .)) }}
{{- $join = append $join (printf "%s-%d.%s-peers:7401" $name . $name) }}
{{- end }}
{{- end }}
{{- $config := dict
  "data_dir" "/var/lib/turnout"
  "listeners" $listeners
  "max_sessions" (int .Values.maxSessions)
  "api" (dict
    "address" "0.0.0.0:8080"
    "tls" (dict "cert_file" "/etc/turnout/server/tls.crt" "key_file" "/etc/turnout/server/tls.key")
    "tokens_file" "/etc/turnout/tokens/tokens.yaml")
  "peer" (dict
    "address" "0.0.0.0:7400"
    "tls" (dict "ca_file" "/etc/turnout/peer/ca.crt")
    "gossip_address" "0.0.0.0:7401"
    "gossip_keys_file" "/etc/turnout/peer/gossip.keys"
    "join" $join
    "expect" (int (include "turnout.expect" .)))
  "shutdown" (dict
    "delay" (printf "%vs" .Values.shutdown.delaySeconds)
    "close_rate" (int .Values.shutdown.closeRate)
    "timeout" (printf "%ss" (include "turnout.timeout" .)))
  "log" (dict "format" "json") }}
{{- if (.Values.backup).enabled }}
{{- $_ := set $config "backup" (merge (dict "dir" "/backup") (pick .Values.backup "every" "keep")) }}
{{- end }}
{{- mergeOverwrite $config (deepCopy .Values.config) | toYaml }}
{{- end }}

{{/* Where the volume for backups is mounted: at backup.dir, also if `config` sets it. Empty without backups, and for a directory that has a volume. */}}
{{- define "turnout.backupMount" -}}
{{- $dir := dig "backup" "dir" "" (include "turnout.config" . | fromYaml) }}
{{- if not (regexMatch "^/(var/lib/turnout|tmp)(/|$)" $dir) }}{{ $dir }}{{ end -}}
{{- end }}
