{{- if .Values.podDisruptionBudget.enabled }}
# One gateway at a time: with three voters two gone are no quorum, and each takes its connections along.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "turnout.name" . }}
  labels:
    {{- include "turnout.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # One that is not ready may be evicted whatever the budget says, or the drain of its machine would wait for ever.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "turnout.selector" . | nindent 6 }}
{{- end }}
