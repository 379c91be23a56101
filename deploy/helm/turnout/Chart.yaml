apiVersion: v2
name: turnout
description: MQTT gateways in front of your broker clusters
type: application
version: 0.3.0
# The release of the image that image.tag stands for when it is empty.
appVersion: 0.0.0
kubeVersion: ">=1.29.0-0"
