{{- $name := include "turnout.name" . }}
{{- /* With the policy Parallel, Kubernetes deletes the pod with the highest number even while another one is down. */}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $ready := int ($installed.status).readyReplicas }}
{{- $wanted := min (int ($installed.spec).replicas) (int .Values.replicas) }}
{{- if and (gt $ready 0) (lt $ready $wanted) (not .Values.updateWhileDegraded) }}
{{- fail (printf "only %d of %d gateways are ready, and an update could stop another one and lose the quorum. Repair them first, or set updateWhileDegraded=true if this update is the repair" $ready $wanted) }}
{{- end }}
{{- /* The default is repeated here for `helm upgrade --reuse-values` from a chart without this value. */}}
{{- $quorumWait := int (dig "quorumWaitSeconds" 600 .Values.shutdown) }}
{{- $backupMount := include "turnout.backupMount" . }}
{{- $backupClaim := and $backupMount (.Values.backup).existingClaim }}
# The gateways. The first three found the installation and vote; every further replica serves devices all the same, and takes a vote when one is free.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "turnout.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # The three that found the installation are ready together or not at all: started one after the other the first would wait for ever.
  podManagementPolicy: Parallel
  # An update takes one gateway at a time, and the next when the one before has been ready for so long.
  minReadySeconds: 15
  updateStrategy: {type: RollingUpdate}
  # The data of a replica that was scaled away stays, so that it comes back as the gateway it was. `turnout gateway remove` it before its
  # volume is deleted.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      {{- include "turnout.setSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "turnout.labels" . | nindent 8 }}
      annotations:
        # A change of the configuration restarts the gateways, one at a time.
        checksum/config: {{ print (include "turnout.config" .) (join "," .Values.zones) | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # The variables of service links (TURNOUT_PORT and so on) begin as the keys of the configuration do, and are none: no gateway would start.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # 5 s over the wait for the quorum and shutdown.timeout of the configuration.
      terminationGracePeriodSeconds: {{ add 5 $quorumWait (include "turnout.timeout" .) }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # Secrets and the data belong to this group, so that a process that is not root can read them.
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
        # Kubernetes allows these by default. They apply to IPv6 too.
        sysctls:
          # Source ports for connections to brokers, above every port of ours: some 55000 for each broker address.
          - {name: net.ipv4.ip_local_port_range, value: "10240 65535"}
          {{- with include "turnout.privilegedPort" . }}
          # Lets the gateway listen below port 1024 without a capability.
          - {name: net.ipv4.ip_unprivileged_port_start, value: {{ quote . }}}
          {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      # Two voters on one machine, or in one zone of two, are lost together.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "turnout.selector" . | nindent 18 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "turnout.selector" . | nindent 14 }}
      containers:
        - name: turnout
          # Yours: `make image`, and push it.
          image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve, --config, /etc/turnout/config/{{ if .Values.zones }}$(POD_NAME){{ else }}turnout{{ end }}.yaml]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- if not (or .Values.zones .Values.config.zone) }}
            # Kubernetes 1.35 and later copy this label from the node. Without it the zone is empty.
            - name: TURNOUT_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            - {name: TURNOUT_NAME, value: $(POD_NAME)}
            - {name: TURNOUT_PEER__ADVERTISE, value: "$(POD_NAME).{{ $name }}-peers.$(POD_NAMESPACE).svc:7400"}
            # The brackets suit IPv4 and IPv6. Older images need the inner quotes, or they read a YAML list.
            - {name: TURNOUT_PEER__GOSSIP_ADVERTISE, value: "'[$(POD_IP)]:7401'"}
            - {name: TURNOUT_PEER__TLS__CERT_FILE, value: /etc/turnout/peer/$(POD_NAME).crt}
            - {name: TURNOUT_PEER__TLS__KEY_FILE, value: /etc/turnout/peer/$(POD_NAME).key}
            # An update may delete this pod while another voter is down. The gateway then waits for that voter.
            - {name: GATEWAY_QUORUM_WAIT, value: {{ $quorumWait }}s}
            # For `kubectl exec {{ $name }}-0 -- turnout health`.
            - {name: TURNOUT_URL, value: https://localhost:8080}
            - {name: TURNOUT_CA_FILE, value: /etc/turnout/server/ca.crt}
          ports:
            {{- range .Values.listeners }}
            - {name: {{ .name }}, containerPort: {{ .port }}}
            {{- end }}
            - {name: admin, containerPort: 8080}
            - {name: peer, containerPort: 7400}
            - {name: gossip, containerPort: 7401}
            - {name: gossip-udp, containerPort: 7401, protocol: UDP}
          # /healthz answers once the tables have been read from disk: half a minute for 10 million devices.
          startupProbe:
            httpGet: {path: /healthz, port: admin, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 60
          # Life is no more than that the process answers: without a leader, or with a disk that hangs, its devices are served, and a restart
          # would end their connections.
          livenessProbe:
            httpGet: {path: /healthz, port: admin, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # /readyz says no before the gateway is a member with complete tables, while its disk is slow, and when it stops. A pod that is deleted
          # leaves the Services for new devices at once; those that the load balancer still sends there reach it while this probe has not failed,
          # so it takes as long as shutdown.delay to fail.
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: {{ max 2 (ceil (divf (include "turnout.delay" .) 5)) }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/turnout}
            {{- if $backupClaim }}
            - {name: backup, mountPath: {{ quote $backupMount }}}
            {{- else if $backupMount }}
            - {name: data, mountPath: {{ quote $backupMount }}, subPath: backup}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/turnout/config, readOnly: true}
            - {name: peer, mountPath: /etc/turnout/peer, readOnly: true}
            - {name: server, mountPath: /etc/turnout/server, readOnly: true}
            - {name: tokens, mountPath: /etc/turnout/tokens, readOnly: true}
            - {name: brokers, mountPath: /etc/turnout/brokers, readOnly: true}
            {{- range .Values.listeners }}
            {{- if .tls }}
            {{- if ne .tls.secretName $.Values.api.tlsSecretName }}
            - {name: tls-{{ .name }}, mountPath: /etc/turnout/tls-{{ .name }}, readOnly: true}
            {{- end }}
            {{- if .tls.clientCASecretName }}
            - {name: clients-{{ .name }}, mountPath: /etc/turnout/clients-{{ .name }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- end }}
      volumes:
        {{- if $backupClaim }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ quote $backupClaim }}}
        {{- end }}
        - name: tmp
          emptyDir: {sizeLimit: 64Mi}
        - name: config
          configMap: {name: {{ $name }}}
        # All gateways' certificates are in one Secret, so that renewed ones reach running pods. 0440: the owner is root, the group fsGroup.
        - name: peer
          secret: {secretName: {{ .Values.peer.secretName }}, defaultMode: 0440}
        - name: server
          secret: {secretName: {{ .Values.api.tlsSecretName }}, defaultMode: 0440}
        - name: tokens
          secret: {secretName: {{ .Values.api.tokensSecretName }}, defaultMode: 0440}
        # Credentials of the brokers' management APIs: `turnout cluster add --credential file:/etc/turnout/brokers/NAME`.
        - name: brokers
          secret: {secretName: {{ .Values.brokers.secretName }}, defaultMode: 0440, optional: true}
        {{- range .Values.listeners }}
        {{- if .tls }}
        {{- if ne .tls.secretName $.Values.api.tlsSecretName }}
        - name: tls-{{ .name }}
          secret: {secretName: {{ .tls.secretName }}, defaultMode: 0440}
        {{- end }}
        {{- if .tls.clientCASecretName }}
        - name: clients-{{ .name }}
          secret: {secretName: {{ .tls.clientCASecretName }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [{{ .Values.storage.accessMode }}]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
