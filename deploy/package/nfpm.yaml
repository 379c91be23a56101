# The deb and rpm packages. release.sh sets the variables; STAGE holds what `make install` installed for PREFIX=/usr.
name: turnout
arch: ${ARCH}
platform: linux
version: ${PACKAGE_VERSION}
version_schema: none
section: net
priority: optional
maintainer: Turnout maintainers <maintainers@turnout-mqtt.example>
license: Apache-2.0
description: |-
  MQTT gateway that places devices on broker clusters.
  Gateways replicate the assignment of devices among themselves.
contents:
  - {src: "${STAGE}/usr", dst: /usr, type: tree, expand: true}
  - {dst: /etc/turnout, type: dir, file_info: {mode: 0750, owner: root, group: turnout}}
  - {src: deploy/package/turnout.yaml, dst: /etc/turnout/turnout.yaml, type: config|noreplace, file_info: {mode: 0640, owner: root, group: turnout}}
  - {dst: /var/lib/turnout, type: dir, file_info: {mode: 0700, owner: turnout, group: turnout}}
  - {dst: /var/backups/turnout, type: dir, file_info: {mode: 0700, owner: turnout, group: turnout}}
scripts:
  preinstall: deploy/package/preinstall.sh
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh
overrides:
  deb:
    depends: [util-linux]
  rpm:
    depends: [util-linux, shadow-utils]
deb:
  predepends: [passwd]
rpm:
  group: System Environment/Daemons
  compression: gzip
