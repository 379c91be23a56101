{{/* The base of all names: the release's name, with the chart's unless it is in there. Pods are <base>-0 and so on. */}}
{{- define "turnout.name" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-{{ .Chart.Name }}{{ end -}}
{{- end }}

{{/* The labels of a release. */}}
{{- define "turnout.labels" -}}
app.kubernetes.io/name: turnout
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* The StatefulSet's selector, which Kubernetes does not let an upgrade change. */}}
{{- define "turnout.setSelector" -}}
{{- if eq .Release.Name "turnout" }}app.kubernetes.io/name: turnout{{ else }}{{ include "turnout.labels" . }}{{ end -}}
{{- end }}

{{/* What selects the pods elsewhere. Chart 0.1.0 gave the pods of the release "turnout" no instance label, and they
must stay in their Services during an upgrade. */}}
{{- define "turnout.selector" -}}
{{- if .Values.sharedNamespace }}{{ include "turnout.labels" . }}{{ else }}{{ include "turnout.setSelector" . }}{{ end -}}
{{- end }}

{{/* Gateways that found the cluster together. */}}
{{- define "turnout.expect" -}}
{{ min 3 .Values.replicas }}
{{- end }}

{{/* A duration such as 2m20s in whole seconds. */}}
{{- define "turnout.seconds" -}}
{{- $sum := 0 }}
{{- range regexFindAll "[0-9.]+(ms|s|m|h)" (toString .) -1 }}
{{- $unit := regexFind "[a-z]+" . }}
{{- $sum = addf $sum (mulf (trimSuffix $unit .) (get (dict "ms" 0.001 "s" 1 "m" 60 "h" 3600) $unit)) }}
{{- end }}
{{- int (ceil $sum) }}
{{- end }}

{{/* shutdown.delay in seconds, also if `config` sets it. */}}
{{- define "turnout.delay" -}}
{{ include "turnout.seconds" (dig "shutdown" "delay" (printf "%ds" (int .Values.shutdown.delaySeconds)) .Values.config) }}
{{- end }}

{{/* Seconds that a stop may take: a quarter more than the delay and the closing of all sessions. `config` wins. */}}
{{- define "turnout.timeout" -}}
{{- $sessions := default .Values.maxSessions .Values.config.max_sessions }}
{{- $rate := dig "shutdown" "close_rate" .Values.shutdown.closeRate .Values.config }}
{{- $seconds := int (ceil (mulf 1.25 (addf (include "turnout.delay" .) (divf $sessions $rate)))) }}
{{- with dig "shutdown" "timeout" "" .Values.config }}
{{- $seconds = include "turnout.seconds" . }}
{{- else }}
{{- if gt $seconds 86400 }}
{{- fail (printf "a stop would take over 24h with %d sessions: raise shutdown.closeRate" (int $sessions)) }}
{{- end }}
{{- end }}
{{- $seconds }}
{{- end }}

{{/* The lowest port of a listener if it is a privileged one, or else nothing. */}}
{{- define "turnout.privilegedPort" -}}
{{- $lowest := 1024 }}
{{- range .Values.listeners }}{{ $lowest = min $lowest .port }}{{ end }}
{{- if lt $lowest 1024 }}{{ $lowest }}{{ end -}}
{{- end }}

{{/* Where a listener finds its certificate. The admin API's Secret is mounted once. */}}
{{- define "turnout.listenerTLS" -}}
{{- if eq .listener.tls.secretName .root.Values.api.tlsSecretName }}/etc/turnout/server{{ else }}/etc/turnout/tls-{{ .listener.name }}{{ end -}}
{{- end }}

{{/* turnout.yaml of every gateway. 0.0.0.0 listens on IPv6 too. */}}
{{- define "turnout.config" -}}
{{- $name := include "turnout.name" . }}
{{- $listeners := list }}
{{- $taken := list }}
{{- range .Values.listeners }}
{{- range list (printf "name %s" .name) (printf "port %v" .port) }}
{{- if has . $taken }}{{ fail (printf "two listeners have the %s" .) }}{{ end }}
{{- $taken = append $taken . }}
{{- end }}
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
{{- if not $join }}{{ $_ := unset $config.peer "join" }}{{ end }}
{{- if (.Values.backup).enabled }}
{{- $_ := set $config "backup" (merge (dict "dir" "/backup") (pick .Values.backup "every" "keep")) }}
{{- end }}
{{- mergeOverwrite $config (deepCopy .Values.config) | toYaml }}
{{- end }}

{{/* The names of the application listeners, as a JSON list. It reads turnout.yaml, because `config` may set a role too. */}}
{{- define "turnout.applicationListeners" -}}
{{- $ports := list }}
{{- range (include "turnout.config" . | fromYaml).listeners }}
{{- if eq (toString .role) "application" }}{{ $ports = append $ports (regexFind "[0-9]+$" (toString .address)) }}{{ end }}
{{- end }}
{{- $names := list }}
{{- range .Values.listeners }}
{{- if has (toString .port) $ports }}
{{- $names = append $names .name }}
{{- else if and (hasKey . "public") (not .public) }}
{{- fail (printf "listener %s: public: false is only for a listener with config.role application" .name) }}
{{- end }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{/* The names of the listeners that stay off the devices' Service, as a JSON list. A ClusterIP is not public. */}}
{{- define "turnout.internalListeners" -}}
{{- $applications := include "turnout.applicationListeners" . | fromJsonArray }}
{{- $names := list }}
{{- range .Values.listeners }}
{{- if and (has .name $applications) (not .public) (ne $.Values.service.type "ClusterIP") }}
{{- $names = append $names .name }}
{{- end }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{/* Where the volume for backups is mounted: at backup.dir, also if `config` sets it. Empty without backups, and for a directory that has a volume. */}}
{{- define "turnout.backupMount" -}}
{{- $dir := dig "backup" "dir" "" (include "turnout.config" . | fromYaml) }}
{{- if not (regexMatch "^/(var/lib/turnout|tmp)(/|$)" $dir) }}{{ $dir }}{{ end -}}
{{- end }}
