# The configuration of every gateway. What differs comes from the environment of the pod: name, advertised addresses, the files of peer.tls
# (statefulset.yaml). Settings that are replicated, such as the policy for unknown devices, are changed by the admin API later on.
# shutdown.timeout is a quarter more than shutdown.delay + max_sessions / shutdown.close_rate.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "turnout.name" . }}
  labels:
    {{- include "turnout.labels" . | nindent 4 }}
data:
  turnout.yaml: |
    {{- include "turnout.config" . | nindent 4 }}
  {{- if .Values.zones }}
  {{- range until (int .Values.replicas) }}
  {{- $config := include "turnout.config" $ | fromYaml }}
  {{- if lt . (len $.Values.zones) }}{{ $_ := set $config "zone" (index $.Values.zones .) }}{{ end }}
  {{ include "turnout.name" $ }}-{{ . }}.yaml: |
    {{- toYaml $config | nindent 4 }}
  {{- end }}
  {{- end }}
