---
# Source: turnout/templates/services.yaml
# How the gateways find each other. A gateway is found before it is ready: it becomes ready by finding the others.
apiVersion: v1
kind: Service
metadata:
  name: turnout-peers
  labels:
    app.kubernetes.io/name: turnout
    app.kubernetes.io/instance: "turnout"
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: turnout
  ports:
    - {name: peer, port: 7400, targetPort: peer}
    - {name: gossip, port: 7401, targetPort: gossip}
    - {name: gossip-udp, port: 7401, targetPort: gossip-udp, protocol: UDP}

---
# Source: turnout/templates/services.yaml
# For devices. Only gateways that are ready get new ones; any gateway may take any device.
apiVersion: v1
kind: Service
metadata:
  name: turnout
  labels:
    app.kubernetes.io/name: turnout
    app.kubernetes.io/instance: "turnout"
    app.kubernetes.io/component: devices
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: turnout
  ports:
    - {name: mqtt, port: 1883, targetPort: mqtt}
    - {name: mqtts, port: 8883, targetPort: mqtts}

---
# Source: turnout/templates/services.yaml
# For operators and Prometheus, inside of the cluster. It needs a token all the same.
apiVersion: v1
kind: Service
metadata:
  name: turnout-admin
  labels:
    app.kubernetes.io/name: turnout
    app.kubernetes.io/instance: "turnout"
    app.kubernetes.io/component: admin
spec:
  selector:
    app.kubernetes.io/name: turnout
  ports:
    - {name: admin, port: 8080, targetPort: admin}

