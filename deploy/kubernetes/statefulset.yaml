---
# Source: turnout/templates/statefulset.yaml
# The gateways. The first three found the installation and vote; every further replica serves devices all the same, and takes a vote when one is free.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: turnout
  labels:
    app.kubernetes.io/name: turnout
    app.kubernetes.io/instance: "turnout"
spec:
  replicas: 3
  serviceName: turnout-peers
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
      app.kubernetes.io/name: turnout
  template:
    metadata:
      labels:
        app.kubernetes.io/name: turnout
        app.kubernetes.io/instance: "turnout"
      annotations:
        # A change of the configuration restarts the gateways, one at a time.
        checksum/config: 46173cab05f587b4744d12178d145e7d2d9859abc94dbf5e8d5bf3a929d6d59d
    spec:
      # The variables of service links (TURNOUT_PORT and so on) begin as the keys of the configuration do, and are none: no gateway would start.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # 5 s over the wait for the quorum and shutdown.timeout of the configuration.
      terminationGracePeriodSeconds: 768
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
      # Two voters on one machine, or in one zone of two, are lost together.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: turnout
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: turnout
      containers:
        - name: turnout
          # Yours: `make image`, and push it.
          image: registry.example.com/turnout:0.0.0
          imagePullPolicy: IfNotPresent
          args: [serve, --config, /etc/turnout/config/turnout.yaml]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Kubernetes 1.35 and later copy this label from the node. Without it the zone is empty.
            - name: TURNOUT_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - {name: TURNOUT_NAME, value: $(POD_NAME)}
            - {name: TURNOUT_PEER__ADVERTISE, value: "$(POD_NAME).turnout-peers.$(POD_NAMESPACE).svc:7400"}
            # The brackets suit IPv4 and IPv6. Older images need the inner quotes, or they read a YAML list.
            - {name: TURNOUT_PEER__GOSSIP_ADVERTISE, value: "'[$(POD_IP)]:7401'"}
            - {name: TURNOUT_PEER__TLS__CERT_FILE, value: /etc/turnout/peer/$(POD_NAME).crt}
            - {name: TURNOUT_PEER__TLS__KEY_FILE, value: /etc/turnout/peer/$(POD_NAME).key}
            # An update may delete this pod while another voter is down. The gateway then waits for that voter.
            - {name: GATEWAY_QUORUM_WAIT, value: 600s}
            # For `kubectl exec turnout-0 -- turnout health`.
            - {name: TURNOUT_URL, value: https://localhost:8080}
            - {name: TURNOUT_CA_FILE, value: /etc/turnout/server/ca.crt}
          ports:
            - {name: mqtt, containerPort: 1883}
            - {name: mqtts, containerPort: 8883}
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
            failureThreshold: 6
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/turnout}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/turnout/config, readOnly: true}
            - {name: peer, mountPath: /etc/turnout/peer, readOnly: true}
            - {name: server, mountPath: /etc/turnout/server, readOnly: true}
            - {name: tokens, mountPath: /etc/turnout/tokens, readOnly: true}
            - {name: brokers, mountPath: /etc/turnout/brokers, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 64Mi}
        - name: config
          configMap: {name: turnout}
        # All gateways' certificates are in one Secret, so that renewed ones reach running pods. 0440: the owner is root, the group fsGroup.
        - name: peer
          secret: {secretName: turnout-peer, defaultMode: 0440}
        - name: server
          secret: {secretName: turnout-server, defaultMode: 0440}
        - name: tokens
          secret: {secretName: turnout-tokens, defaultMode: 0440}
        # Credentials of the brokers' management APIs: `turnout cluster add --credential file:/etc/turnout/brokers/NAME`.
        - name: brokers
          secret: {secretName: turnout-brokers, defaultMode: 0440, optional: true}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOncePod]
        resources: {requests: {storage: 20Gi}}

