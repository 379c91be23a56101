# Values of the chart. values.schema.json refuses everything that is not here.

# 1, or 3 and more. The first three vote; the others serve devices all the same.
replicas: 3

# true lets `helm upgrade` go on while a gateway is not ready. Kubernetes may then stop a second one.
updateWhileDegraded: false

# The zone of each pod, by its number: [eu-1a, eu-1b, eu-1c]. Empty: the zone of its node, from Kubernetes 1.35 on.
# Gateways spread their votes over zones, which matters with more than three replicas. The list does not place the pods,
# so write it once they run. A zonal volume keeps each pod in its zone.
zones: []

# Set this for a release named "turnout" before you install another release in its namespace, because it otherwise
# selects all gateways there. Each release is an installation with its own Secrets and Prometheus job. Its certificates
# need its names: east-turnout-0 and east-turnout-admin for the release "east".
sharedNamespace: false

image:
  repository: registry.example.com/turnout # yours: `make image`, and push it
  tag: "" # empty: the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: [] # names of Secrets

# No limit of CPU: a process that is held back misses the heartbeats of Raft. docs/reference/sizing.md has the sizes.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 4Gi}

# A local SSD if there is one: every write waits for an fsync on a majority of the voters. Never a network file system.
storage:
  size: 20Gi
  className: "" # empty: the default class of the cluster
  accessMode: ReadWriteOncePod

# Scheduled backups, which the leader writes to /backup.
backup:
  enabled: false
  every: 24h
  keep: 7
  # A PersistentVolumeClaim with ReadWriteMany that all gateways share. Empty: a directory on each gateway's data volume, which is lost with it.
  existingClaim: ""

# Where devices and applications connect. Each name is a port of a Service and of the pods. The gateway itself uses 7400, 7401 and 8080.
listeners:
  - name: mqtt
    port: 1883
  - name: mqtts
    port: 8883
    tls:
      secretName: turnout-server # tls.crt and tls.key, as cert-manager writes them
      # clientCASecretName: devices-ca   # ca.crt: the authority of the devices' certificates
    # config: {proxy_protocol: require, trusted: [10.0.0.0/8]}   # any other key of docs/reference/configuration.md, "listeners"
  # Backends reach an application listener through the Service <release>-apps, inside the cluster.
  # - name: apps
  #   port: 1884
  #   config: {role: application, clusters: ["*"], users: [backend]}
  #   public: false   # true puts it on the devices' load balancer too. With service.type ClusterIP, both Services have it

service:
  type: LoadBalancer # or NodePort or ClusterIP
  ipFamilyPolicy: "" # PreferDualStack or RequireDualStack: IPv4 and IPv6. Empty: the first family of the cluster
  annotations: {}
  loadBalancerSourceRanges: [] # networks that may connect; empty: all
  # With Local, the devices' own addresses reach the gateways, for limits per source and the logs.
  # If your load balancer sends the PROXY header instead, see `config` under `listeners`.
  externalTrafficPolicy: Local

api:
  tlsSecretName: turnout-server # tls.crt, tls.key and ca.crt, for the names <release>-admin and localhost
  tokensSecretName: turnout-tokens # tokens.yaml: the second lines of `turnout token new`

peer:
  secretName: turnout-peer # the files of `turnout gateway init-tls --dir peers turnout-0 turnout-1 turnout-2`, without ca.key

brokers:
  secretName: turnout-brokers # credentials of the brokers' management APIs, one file each; may be missing

# How a gateway stops. The chart computes shutdown.timeout and terminationGracePeriodSeconds from this and maxSessions:
#   timeout      = 1.25 * (delaySeconds + maxSessions / closeRate), by default 163 s
#   grace period = quorumWaitSeconds + timeout + 5 s, by default 768 s
# With 2000000 connections a stop may take 84 minutes. Raise closeRate as far as your brokers can take the reconnects,
# and raise resources too.
maxSessions: 50000
shutdown:
  # How long devices may still be sent to a gateway that stops. It has to be longer than the load balancer needs to notice: GKE takes 24 s with
  # externalTrafficPolicy: Local.
  delaySeconds: 30
  closeRate: 500 # connections that are closed per second
  # How long a gateway that is told to stop keeps running while another voter is down and the quorum depends on it.
  # This covers updates, `kubectl rollout restart` and `helm rollback`, to which the PodDisruptionBudget does not apply.
  # Deleting all pods does not wait.
  quorumWaitSeconds: 600

# At most one gateway is evicted at a time.
podDisruptionBudget:
  enabled: true

networkPolicy:
  enabled: true
  # Who may reach the admin API, as `from` of a NetworkPolicy.
  adminFrom:
    - podSelector:
        matchLabels: {turnout-admin: "true"}
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
      podSelector:
        matchLabels: {app.kubernetes.io/name: prometheus}

# A ServiceMonitor, which needs the Prometheus operator.
monitoring:
  enabled: false
  interval: 15s
  job: "" # empty: turnout/NAMESPACE/RELEASE. The alert rules need "turnout", or "turnout/" and any text
  labels: {} # that your Prometheus selects by
  tokenSecretName: turnout-metrics # token: one with the role read

# Other keys of docs/reference/configuration.md. They win over what the chart writes.
config: {}

# For the pods.
podAnnotations: {}
nodeSelector: {}
tolerations: []
