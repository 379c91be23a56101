//go:build integration

// Package applications measures the application listener and the shared topics of bin/turnout in front of real
// Mosquittos.
package applications

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

var middleCPUs = flag.String("middle-cpus", "", "CPUs for the gateway and the Mosquitto with bridges, as for taskset")

// pinMiddle gives the program between brokers and application its own CPUs, as on a machine of its own.
func pinMiddle(command ...string) []string {
	if *middleCPUs == "" {
		return command
	}
	return append([]string{"taskset", "-c", *middleCPUs}, command...)
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// startServer runs a program whose last argument is a configuration file, and waits for its port.
func startServer(b *testing.B, port int, config string, command []string) (address string, pid int) {
	path, args := command[0], command[1:]
	file := filepath.Join(b.TempDir(), "config")
	check(b, os.WriteFile(file, []byte(config), 0o600))
	p, err := harness.StartProcess(b.Context(), harness.ProcessOptions{Path: path, Args: append(args, file)})
	check(b, err)
	b.Cleanup(func() { _ = p.Kill9() })
	address = fmt.Sprint("127.0.0.1:", port)
	await.Nil(b, path, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return address, p.Pid()
}

// startBrokers starts Mosquittos that log nothing and drop nothing, each with a bridge from every source.
func startBrokers(b *testing.B, n int, settings string, sources ...string) (addresses []string) {
	ports, err := harness.FreePorts(n)
	check(b, err)
	path, err := exec.LookPath("mosquitto")
	if err != nil {
		path = "/usr/sbin/mosquitto"
	}
	for _, port := range ports {
		config := "user root\nallow_anonymous true\nlog_dest none\nset_tcp_nodelay true\nmax_queued_messages 0\n"
		config += fmt.Sprintf("listener %d 127.0.0.1\n", port) + settings
		for i, source := range sources {
			config += fmt.Sprintf("connection b%d\naddress %s\ncleansession true\ntopic devices/# in 1\n", i, source)
		}
		command := []string{path, "-c"}
		if len(sources) > 0 {
			command = pinMiddle(command...)
		}
		address, _ := startServer(b, port, config, command)
		addresses = append(addresses, address)
	}
	return addresses
}

// startHAProxy returns an address for each broker that leads there.
func startHAProxy(b *testing.B, brokers []string) (addresses []string) {
	ports, err := harness.FreePorts(len(brokers))
	check(b, err)
	config := "global\n maxconn 100\ndefaults\n mode tcp\n timeout connect 5s\n timeout client 1h\n timeout server 1h\n"
	for i, broker := range brokers {
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", ports[i]))
		config += fmt.Sprintf("listen b%d\n bind %s\n server b %s\n", i, addresses[i], broker)
	}
	startServer(b, ports[0], config, pinMiddle("/usr/sbin/haproxy", "-f"))
	return addresses
}

// gateway is a running bin/turnout.
type gateway struct {
	applications, devices string // addresses of its listeners
	pid                   int
	admin                 *client.Client
}

// startGateway is openGateway for benchmarks that need only the address for applications.
func startGateway(b *testing.B, brokers []string) (address string, pid int) {
	g := openGateway(b, brokers)
	return g.applications, g.pid
}

// openGateway makes each broker a cluster: c0, c1 and so on.
func openGateway(b *testing.B, brokers []string) gateway {
	ports, err := harness.FreePorts(5)
	check(b, err)
	address, pid := startServer(b, ports[0], fmt.Sprintf(`data_dir: %s
listeners:
  - {name: apps, address: "127.0.0.1:%d", role: application, clusters: ["*"], users: ["*"]}
  - {name: devices, address: "127.0.0.1:%d"}
api: {address: "127.0.0.1:%d"}
peer: {address: "127.0.0.1:%d", gossip_address: "127.0.0.1:%d"}
upstream: {allow: [127.0.0.0/8]}
`, b.TempDir(), ports[0], ports[4], ports[1], ports[2], ports[3]), pinMiddle("../../bin/turnout", "serve", "--config"))
	admin, err := client.New(client.Options{URL: fmt.Sprint("http://127.0.0.1:", ports[1])})
	check(b, err)
	for i, broker := range brokers {
		spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{"n": broker}}
		await.Nil(b, "cluster", func() error {
			_, err := admin.PutCluster(b.Context(), fmt.Sprint("c", i), spec, client.WriteOptions{})
			return err
		})
	}
	for i := range brokers {
		await.True(b, "node", func() bool {
			nodes, _ := admin.Nodes(b.Context(), fmt.Sprint("c", i))
			return len(nodes) == 1
		})
	}
	return gateway{address, fmt.Sprint("127.0.0.1:", ports[4]), pid, admin}
}

func readResidentKiB(b *testing.B, pid int) (kib float64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	check(b, err)
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	_, err = fmt.Sscan(rest, &kib)
	check(b, err)
	return kib
}

// readCPUNanos returns the CPU time of all threads of a process.
func readCPUNanos(pid int) (sum float64) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, file := range files {
		var nanos float64
		text, _ := os.ReadFile(file) // a thread may have ended
		_, _ = fmt.Sscan(string(text), &nanos)
		sum += nanos
	}
	return sum
}
