//go:build integration

// Package capped runs a gateway in a container of 512 MB, beside clients that would need more than that.
package capped

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

const configuration = `
name: capped
data_dir: /data
connect_wait: 100s
connect_timeout: 60s
connack_timeout: 50s
api: {address: %q}
peer: {address: %q, gossip_address: %q}
upstream: {allow: [127.0.0.0/8]}
bootstrap: {unknown: {policy: cluster, cluster: west}}
listeners:
  - {name: plain, address: %q}
  - {name: tls, address: %q, tls: {cert_file: /cert.pem, key_file: /key.pem}}
  - {name: ws, address: %q, websocket_path: /mqtt}
  - {name: apps, address: %q, role: application, clusters: [west], users: ["*"]}
`

// gateway is the container, with the addresses of its listeners and of its broker.
type gateway struct{ container, api, plain, tls, ws, apps, broker string }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func runProgram(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
	return string(out)
}

func startGateway(t *testing.T) *gateway {
	ports, err := harness.FreePorts(8)
	check(t, err)
	at := func(i int) string { return fmt.Sprint("127.0.0.1:", ports[i]) }
	g := &gateway{fmt.Sprint("turnout-capped-", os.Getpid()), at(0), at(1), at(2), at(3), at(4), at(5)}
	t.Setenv("TURNOUT_URL", "http://"+g.api)
	broker, err := harness.Mosquitto(t.Context(), harness.MosquittoOptions{Port: ports[5], Dir: t.TempDir()})
	check(t, err)
	t.Cleanup(func() { _ = broker.Kill9() })

	dir := t.TempDir()
	runProgram(t, "cp", "../../../bin/turnout", dir)
	runProgram(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-subj", "/CN=capped", "-keyout", filepath.Join(dir, "key.pem"), "-out", filepath.Join(dir, "cert.pem"))
	text := fmt.Appendf(nil, configuration, g.api, at(6), at(7), g.plain, g.tls, g.ws, g.apps)
	check(t, os.WriteFile(filepath.Join(dir, "turnout.yaml"), text, 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY . /\n"), 0o600))
	runProgram(t, "docker", "build", "--tag", g.container, dir)
	t.Cleanup(func() { runProgram(t, "docker", "image", "rm", g.container) })
	runProgram(t, "docker", "create", "--name", g.container, "--network", "host", "--memory", "512m", "--memory-swap", "512m",
		g.container, "/turnout", "serve", "--config", "/turnout.yaml")
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(runProgram(t, "docker", "inspect", "--format", "out of memory: {{.State.OOMKilled}}", g.container),
				runProgram(t, "docker", "logs", "--tail", "15", g.container))
		}
		runProgram(t, "docker", "rm", "--force", g.container)
	})
	runProgram(t, "docker", "start", g.container)
	await.Nil(t, "a ready gateway", func() error {
		return exec.Command("../../../bin/turnout", "health", "--ready").Run()
	})
	g.runCommand(t, "cluster add west --node w="+g.broker)
	return g
}

func (g *gateway) runCommand(t *testing.T, line string) string {
	return runProgram(t, "../../../bin/turnout", strings.Fields(line)...)
}

// readMetric returns 0 for a series that does not exist.
func (g *gateway) readMetric(t *testing.T, series string) float64 {
	answer, err := http.Get("http://" + g.api + "/metrics")
	check(t, err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	check(t, err)
	_, rest, _ := strings.Cut(string(text), "\nturnout_"+series+" ")
	rest, _, _ = strings.Cut(rest, "\n")
	value, _ := strconv.ParseFloat(rest, 64)
	return value
}

func (g *gateway) logPeak(t *testing.T) {
	pid := strings.TrimSpace(runProgram(t, "docker", "inspect", "--format", "{{.State.Pid}}", g.container))
	status, _ := os.ReadFile("/proc/" + pid + "/status") // missing if the engine runs in a virtual machine
	for line := range strings.Lines(string(status)) {
		if strings.HasPrefix(line, "VmHWM") {
			t.Log(strings.Fields(line))
		}
	}
}
