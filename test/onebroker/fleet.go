package onebroker

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// PortCount is how many ports a play needs: six for each gateway, and five for the brokers.
const PortCount = 23

// oneProcessor keeps idle threads from spinning, which would cost more than all the work of a play.
const oneProcessor = "GOMAXPROCS=1"

// fleet is three gateways before the brokers of two clusters, and the plain broker.
type fleet struct {
	Options
	history  *History
	judge    broker
	gateways map[string]*gateway
	brokers  map[string]broker // by node
	network  *harness.Network  // between the peer ports, if the history cuts it
}

// gateway is one process after another: upgrades and restarts replace it.
type gateway struct {
	devices, applications, narrow, api, peer, gossip string // addresses

	mu    sync.Mutex
	group int // of its processes; 0 while it is killed
}

func (f *fleet) takePort() int {
	port := f.Ports[0]
	f.Ports = f.Ports[1:]
	return port
}

func (f *fleet) start(ctx context.Context) (err error) {
	if err := f.configureGateways(); err != nil {
		return err
	}
	if f.judge, err = f.newMosquitto(ctx, "plain"); err != nil {
		return err
	}
	nodes := listNodes(f.Launcher != "")
	if f.Launcher == "" && f.history.has(AddNode) {
		nodes = append(nodes, spareNode)
	}
	f.brokers = map[string]broker{}
	tasks := []func() error{func() error { return f.judge.start(ctx) }, func() error { return f.startKilled(ctx) }}
	for _, node := range nodes {
		var b broker
		if f.Launcher != "" {
			b, err = f.newEMQX(node)
		} else {
			b, err = f.newMosquitto(ctx, node)
		}
		if err != nil {
			return err
		}
		f.brokers[node], tasks = b, append(tasks, func() error { return b.start(ctx) })
	}
	if err := runTogether(tasks); err != nil {
		return err
	}
	if err := f.addClusters(ctx); err != nil {
		return err
	}
	return f.shareTopics(ctx)
}

func (f *fleet) configureGateways() (err error) {
	f.gateways = map[string]*gateway{}
	address := func() string { return fmt.Sprint("127.0.0.1:", f.takePort()) }
	var join []string
	for _, name := range gatewayNames {
		f.gateways[name] = &gateway{
			devices: address(), applications: address(), narrow: address(),
			api: address(), peer: address(), gossip: address(),
		}
		join = append(join, `"`+f.gateways[name].gossip+`"`)
	}
	if f.history.has(CutGateway) {
		if f.network, err = harness.NewNetwork(harness.NetworkOptions{Identify: f.identifyCaller}); err != nil {
			return err
		}
	}
	files := map[string]string{"channel": "channel:" + password, "application": "application:" + password, "api": apiLogin}
	for name, g := range f.gateways {
		advertise := g.peer
		if f.network != nil {
			if advertise, err = f.network.Join(name, g.peer); err != nil {
				return err
			}
		}
		files[name+".yaml"] = fmt.Sprintf(`name: %s
data_dir: %s
log: {level: %s}
listeners:
  - {name: mqtt, address: %q}
  - {name: apps, address: %q, role: application, clusters: ["*"], users: [application]}
  - {name: narrow, address: %q, role: application, clusters: [%s], users: [application]}
api: {address: %q}
peer: {address: %q, advertise: %q, gossip_address: %q, join: [%s], expect: 3}
upstream: {allow: ["127.0.0.0/8"]}
`, name, filepath.Join(f.Dir, name), map[bool]string{false: "info", true: "debug"}[f.Verbose],
			g.devices, g.applications, g.narrow, clusters[0],
			g.api, g.peer, advertise, g.gossip, strings.Join(join, ", "))
	}
	return writeFiles(f.Dir, files)
}

// identifyCaller finds the gateway whose ID begins a connection between peers.
func (f *fleet) identifyCaller(to string, first []byte) (string, bool) {
	for _, name := range gatewayNames {
		id, err := os.ReadFile(filepath.Join(f.Dir, name, "gateway-id"))
		if err == nil && name != to && bytes.Contains(first, bytes.TrimSpace(id)) {
			return name, true
		}
	}
	return "", false
}

func (f *fleet) addClusters(ctx context.Context) error {
	var lines []string
	for _, cluster := range clusters {
		carries := !f.history.LateCarrying && f.history.Uncarried != cluster
		line := fmt.Sprintf("cluster add %s --carry-sessions=%t", cluster, carries)
		if e, ok := f.brokers[cluster[:1]+"1"].(*emqx); ok {
			node, err := e.findNodeName(ctx)
			if err != nil {
				return err
			}
			line += fmt.Sprintf(" --driver emqx --management-url http://127.0.0.1:%d --credential file:%s/api --node %s=%s"+
				" --channel emqx --reply-credential file:%[2]s/channel", e.apiPort, f.Dir, node, e.address())
		} else {
			line += " --channel mqtt --channel-credential file:" + f.Dir + "/channel"
			for _, node := range listNodes(false) {
				if node[0] == cluster[0] {
					line += " --node " + node + "=" + f.brokers[node].address()
				}
			}
		}
		lines = append(lines, line)
	}
	for _, line := range append(lines, "policy set cluster "+clusters[0], "settings set --other-topics all") {
		if err := f.insist(ctx, line+" --wait all"); err != nil {
			return err
		}
	}
	return harness.Eventually(ctx, "the nodes of all clusters", func() (bool, string) {
		for _, name := range gatewayNames {
			for _, cluster := range clusters {
				var nodes struct{ Items []any }
				err := f.get(ctx, name, "/v1/clusters/"+cluster+"/nodes", &nodes)
				others := slices.DeleteFunc(listNodes(f.Launcher != ""), func(node string) bool { return node[0] != cluster[0] })
				if len(nodes.Items) < len(others) {
					return false, fmt.Sprint(name, " lacks nodes of ", cluster, ": ", err)
				}
			}
		}
		return true, ""
	})
}

// insist repeats a command line until it succeeds. On a loaded machine, gateways can be without a leader for a moment.
func (f *fleet) insist(ctx context.Context, line string) error {
	return harness.Eventually(ctx, "a change", func() (bool, string) {
		_, stderr, err := f.run(ctx, gatewayNames[0], line)
		return err == nil || strings.Contains(stderr, "exists"), fmt.Sprint(err)
	})
}

// startKilled starts the gateways that do not run, and waits until all are ready.
func (f *fleet) startKilled(ctx context.Context) error {
	for name, g := range f.gateways {
		if err := g.start(f.Program, filepath.Join(f.Dir, name)); err != nil {
			return fmt.Errorf("start gateway: %w", err)
		}
	}
	return harness.Eventually(ctx, "ready gateways", func() (bool, string) {
		for name := range f.gateways {
			if err := f.get(ctx, name, "/readyz", new(any)); err != nil {
				return false, name + ": " + err.Error()
			}
		}
		return true, ""
	})
}

func (g *gateway) start(program, base string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.group != 0 {
		return nil
	}
	log, err := os.OpenFile(base+".log", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(program, "serve", "--config", base+".yaml")
	cmd.Env = append(os.Environ(), oneProcessor)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	g.group = cmd.Process.Pid
	go func() { _ = cmd.Wait() }() // it ends with the process
	return nil
}

// signal reaches all processes of a gateway.
func (g *gateway) signal(s syscall.Signal) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.group != 0 {
		_ = syscall.Kill(-g.group, s) // it fails only if they have ended
	}
	if s == syscall.SIGKILL {
		g.group = 0
	}
}

// kill returns when the gateway's ports are free.
func (g *gateway) kill() {
	g.signal(syscall.SIGKILL)
	_ = harness.Eventually(context.Background(), "free ports", func() (bool, string) { // or the next start says so
		addresses := []string{g.devices, g.applications, g.narrow, g.api, g.peer, g.gossip}
		return !slices.ContainsFunc(addresses, func(address string) bool {
			listener, err := net.Listen("tcp", address)
			return err != nil || listener.Close() != nil
		}), ""
	})
}

func (f *fleet) close() {
	for _, g := range f.gateways {
		g.kill()
	}
	if f.network != nil {
		_ = f.network.Close()
	}
	stop := func(b broker) {
		if b != nil && b.process() != nil {
			_ = b.process().Stop(context.Background()) // it kills a broker that does not stop
		}
	}
	stop(f.judge)
	for _, b := range f.brokers {
		stop(b)
	}
}

// findDoor is a load balancer without health checks.
func (f *fleet) findDoor(c Client) (address, gateway string) {
	name := gatewayNames[rand.IntN(len(gatewayNames))]
	if c.Narrow {
		return f.gateways[name].narrow, name
	}
	if c.Application {
		return f.gateways[name].applications, name
	}
	return f.gateways[name].devices, name
}

// run runs a command line against one gateway.
func (f *fleet) run(ctx context.Context, gateway, line string, more ...string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, f.Program, append(strings.Fields(line), more...)...)
	var out, warnings bytes.Buffer
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), oneProcessor, "TURNOUT_URL=http://"+f.gateways[gateway].api), &out, &warnings
	if err = cmd.Run(); err != nil {
		err = fmt.Errorf("turnout %s: %w: %s", line, err, strings.TrimSpace(warnings.String()))
	}
	return out.String(), warnings.String(), err
}

// call gives a function a client of one gateway's admin API. It reads what any gateway has acknowledged.
func (f *fleet) call(gateway string, use func(*client.Client) error) error {
	api, err := client.New(client.Options{URL: "http://" + f.gateways[gateway].api, Consistent: true})
	if err != nil {
		return err
	}
	defer api.Close() // another play gets the port
	// On a loaded machine, gateways can be without a leader for a moment. Nothing is written then.
	for tries := 1; ; tries++ {
		if err = use(api); !hasCode(err, client.CodeNoLeader) || tries == 3 {
			return err
		}
		time.Sleep(time.Second)
	}
}

func (f *fleet) get(ctx context.Context, gateway, path string, answer any) error {
	return getJSON(ctx, "http://"+f.gateways[gateway].api+path, answer)
}

func getJSON(ctx context.Context, url string, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, applicationTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	request.Close = true // another play gets the port
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("get %s: %s", request.URL.Path, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(answer)
}
