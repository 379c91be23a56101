---
# Source: turnout/templates/poddisruptionbudget.yaml
# One gateway at a time: with three voters two gone are no quorum, and each takes its connections along.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: turnout
  labels:
    app.kubernetes.io/name: turnout
    app.kubernetes.io/instance: "turnout"
spec:
  maxUnavailable: 1
  # One that is not ready may be evicted whatever the budget says, or the drain of its machine would wait for ever.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: turnout

