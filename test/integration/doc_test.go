//go:build integration

// Package integration runs the product as it is shipped: three `turnout serve` processes behind HAProxy in plain TCP mode, before two
// mosquitto "clusters" of two, driven by mosquitto_pub, mosquitto_sub, Paho and the turnout CLI. Where a device went is read from the
// logs of the brokers. The tests of faults_*_test.go and linear_*_test.go kill, stop and cut off the processes, most of them without brokers; TestFullDisks
// mounts small file systems, for which it needs root, and TestBrokenBuildsAreCaught builds the product with mistakes in it. TestRealClients (clients_test.go) compares what clients see straight at a mosquitto and through a gateway. It needs
// bin/turnout (make build) and Debian's mosquitto, mosquitto-clients, haproxy, rabbitmq-server, dnsmasq-base and python3-paho-mqtt.
package integration
