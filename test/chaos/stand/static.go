//go:build linux

package stand

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// static is a broker cluster whose nodes the tables list, of a program that writes no recordings. No policy places devices there: its devices, whose
// identifiers begin with its name, have records that name it.
type static struct {
	name  string
	nodes []*container
	bench *container
	count func(context.Context, *container) (Count, error) // what a node says that reached it
}

const (
	// visitors is how many devices a static cluster has, visit how long they send, and visitRate how many messages a second in all.
	visitors  = 20
	visit     = 6 * time.Second
	visitRate = 50
	// visitorTimeout is how long they wait for a CONNACK or a PUBACK. It ends within visit, so that a message that is lost is noticed.
	visitorTimeout = 4 * time.Second
	visitorsReady  = 30 * time.Second
)

// mosquittoConfig has mosquitto take everybody and say what reached it.
var mosquittoConfig = fmt.Sprintf(`listener %d
allow_anonymous true
persistence false
set_tcp_nodelay true
connection_messages true
log_type all
log_dest stderr
`, mqttPort)

// newStatics makes the containers of both: two mosquitto, which know nothing of each other, and one fake broker of turnout-bench.
func (s *Stand) newStatics() ([]*static, error) {
	if err := os.WriteFile(filepath.Join(s.dir, "config", "mosquitto.conf"), []byte(mosquittoConfig), 0o644); err != nil {
		return nil, err
	}
	var hosts []string
	for n := 1; n <= mostGateways; n++ {
		hosts = append(hosts, s.address(10+n), s.address(secondHosts+n))
	}
	node := func(name string, host int, command ...string) *container {
		return &container{
			name: name, address: s.address(host), network: s.network, image: s.options.Around, command: command,
			mounts: []string{filepath.Join(s.dir, "config") + ":/config:ro"},
		}
	}
	mosquitto := &static{name: "mosquitto", count: func(ctx context.Context, c *container) (Count, error) {
		text, err := combined(ctx, "docker", "logs", c.docker())
		if err != nil {
			return Count{}, fmt.Errorf("log of %s: %w", c.name, err)
		}
		return countMosquitto(text, hosts), nil
	}}
	for n := range 2 {
		mosquitto.nodes = append(mosquitto.nodes, node(fmt.Sprintf("mosquitto-%d", n+1), 20+n, "/mosquitto", "-c", "/config/mosquitto.conf"))
	}
	fake := &static{name: "fake", count: func(ctx context.Context, c *container) (Count, error) {
		return countFake(ctx, fmt.Sprintf("http://%s:%d/", c.address, statsPort))
	}}
	fake.nodes = append(fake.nodes, node("fake-1", 22, "/turnout-bench", "broker", "--listen", fmt.Sprintf(":%d", mqttPort), "--stats", fmt.Sprintf(":%d", statsPort)))
	all := []*static{mosquitto, fake}
	for i, c := range all {
		c.bench = node(c.name+"-devices", 24+i, "/turnout-bench", "load", "publish", "--target", fmt.Sprintf("%s:%d", s.address(10), mqttPort),
			"--client-id-prefix", c.name+"-", "--clients", fmt.Sprint(visitors), "--mqtt", fmt.Sprint(4+i), "--rate", fmt.Sprint(visitRate), "--warmup", "0s",
			"--duration", visit.String(), "--timeout", visitorTimeout.String(), "--ready-within", visitorsReady.String(), "--json", "/result/"+c.name+".json")
		c.bench.mounts = []string{filepath.Join(s.dir, "result") + ":/result"}
	}
	return all, nil
}

func (c *static) up(ctx context.Context) error {
	return each(c.nodes, func(n *container) error { return n.run(ctx) })
}

func (c *static) listKeys() []string {
	keys := make([]string, visitors)
	for i := range keys {
		keys[i] = fmt.Sprintf("%s-%06d", c.name, i) // as turnout-bench numbers its clients
	}
	return keys
}

// announceStatic writes the cluster and its devices into the tables.
func (s *Stand) announceStatic(ctx context.Context, c *static) error {
	spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{}, Weight: new(uint32)}
	for _, n := range c.nodes {
		spec.Addresses[n.name] = fmt.Sprintf("%s:%d", n.address, mqttPort)
	}
	if err := s.retry(ctx, "add cluster "+c.name, func(api *client.Client) error {
		_, err := api.PutCluster(ctx, c.name, spec, client.WriteOptions{})
		return err
	}); err != nil {
		return err
	}
	return each(c.listKeys(), func(key string) error {
		return s.retry(ctx, "assign "+key, func(api *client.Client) error {
			_, err := api.PutDevice(ctx, key, client.DevicePut{Cluster: c.name}, client.WriteOptions{})
			return err
		})
	})
}

// Visit is what came of the devices of a static cluster: what turnout-bench, which is all of them, reported, and what the nodes say that reached them.
type Visit struct {
	Cluster string
	Failure string // of turnout-bench itself
	Bench   BenchResult
	Nodes   Count
}

// BenchResult is what is used of the result of turnout-bench.
type BenchResult struct {
	Complete bool `json:"complete"`
	Counts   struct {
		Attempts uint64 `json:"attempts"`
		Connects uint64 `json:"connects"`
		Sent     uint64 `json:"sent"`
		Received uint64 `json:"received"` // PUBACKs
		Lost     uint64 `json:"lost"`     // sessions
	} `json:"counts"`
	OpenAtEnd int               `json:"open_at_end"`
	Errors    map[string]uint64 `json:"errors"`
}

// Count is what reached the nodes of a cluster.
type Count struct {
	Connects uint64   `json:"connects"`
	Messages uint64   `json:"messages"`
	Strange  []string `json:"-"` // who came past the gateways
}

func (c *Count) add(o Count) {
	c.Connects += o.Connects
	c.Messages += o.Messages
	c.Strange = append(c.Strange, o.Strange...)
}

// Visit has the devices of each static cluster connect through the load balancer and the gateways and send for a while. Once in the life of a stand.
func (s *Stand) Visit(ctx context.Context) ([]Visit, error) {
	visits := make([]Visit, len(s.statics))
	err := each(s.statics, func(c *static) error {
		v, err := s.visit(ctx, c)
		visits[slices.Index(s.statics, c)] = v
		return err
	})
	return visits, err
}

func (s *Stand) visit(ctx context.Context, c *static) (Visit, error) {
	v := Visit{Cluster: c.name}
	if err := c.bench.work(ctx); err != nil {
		v.Failure = err.Error()
	}
	text, err := os.ReadFile(filepath.Join(s.dir, "result", c.name+".json"))
	if err == nil {
		err = json.Unmarshal(text, &v.Bench)
	}
	if err != nil {
		if v.Failure == "" {
			v.Failure = err.Error()
		}
		return v, nil
	}
	// What a node says of itself may be a moment late. What has not come by then is told by Wrong.
	late := until(ctx, "counts of "+c.name, 5*time.Second, func() error {
		v.Nodes = Count{}
		for _, n := range c.nodes {
			count, err := c.count(ctx, n)
			if err != nil {
				return err
			}
			v.Nodes.add(count)
		}
		if v.Nodes.Connects < visitors || v.Nodes.Messages < v.Bench.Counts.Received {
			return errBehind
		}
		return nil
	})
	if errors.Is(late, errBehind) {
		late = nil
	}
	return v, late
}

var errBehind = errors.New("fewer than were acknowledged")

// Wrong says what must not be: all devices were let in at once and stayed, no message went without its PUBACK but for one of each device at the end,
// and the nodes had what was acknowledged, and nothing that was not sent.
func (v Visit) Wrong() []string {
	if v.Failure != "" {
		return []string{v.Cluster + ": " + v.Failure}
	}
	var out []string
	wrong := func(format string, args ...any) {
		out = append(out, v.Cluster+": "+fmt.Sprintf(format, args...))
	}
	b := v.Bench
	if !b.Complete || len(b.Errors) > 0 {
		wrong("the devices met errors: %v", b.Errors)
	}
	if b.Counts.Attempts != visitors || b.Counts.Connects != visitors || b.Counts.Lost != 0 || b.OpenAtEnd != visitors {
		wrong("of %d devices that connected %d times %d were let in, %d sessions broke, %d were there in the end", visitors, b.Counts.Attempts, b.Counts.Connects,
			b.Counts.Lost, b.OpenAtEnd)
	}
	if b.Counts.Received+visitors < b.Counts.Sent {
		wrong("of %d messages %d were acknowledged", b.Counts.Sent, b.Counts.Received)
	}
	if least := uint64(visitRate * visit / time.Second / 2); b.Counts.Received < least {
		wrong("%d messages were acknowledged, less than %d", b.Counts.Received, least)
	}
	if v.Nodes.Connects < visitors {
		wrong("%d devices reached a node", v.Nodes.Connects)
	}
	if v.Nodes.Messages < b.Counts.Received || v.Nodes.Messages > b.Counts.Sent {
		wrong("%d messages reached a node; %d were sent and %d acknowledged", v.Nodes.Messages, b.Counts.Sent, b.Counts.Received)
	}
	if len(v.Nodes.Strange) > 0 {
		wrong("devices came past the gateways: %s", v.Nodes.Strange[0])
	}
	return out
}

// countMosquitto reads what mosquitto wrote with log_type all, in lines such as
//
//	1714979289: New client connected from 10.213.0.11:40122 as mosquitto-000007 (p2, c1, k300).
//	1714979289: Received PUBLISH from mosquitto-000007 (d0, q1, r0, m1, 'bench/mosquitto-000007', ... (64 bytes))
//
// hosts are the addresses of gateways.
func countMosquitto(log string, hosts []string) Count {
	var c Count
	for scanner := bufio.NewScanner(strings.NewReader(log)); scanner.Scan(); {
		_, what, _ := strings.Cut(scanner.Text(), ": ")
		if from, ok := strings.CutPrefix(what, "New client connected from "); ok && !strings.Contains(from, " as turnout-probe-") {
			c.Connects++
			from, _, _ = strings.Cut(from, " as ")
			if host, _, err := net.SplitHostPort(from); err != nil || !slices.Contains(hosts, host) {
				c.Strange = append(c.Strange, what)
			}
		} else if strings.HasPrefix(what, "Received PUBLISH from ") {
			c.Messages++
		}
	}
	return c
}

// countFake asks a fake broker for its statistics.
func countFake(ctx context.Context, url string) (Count, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return Count{}, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return Count{}, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return Count{}, fmt.Errorf("statistics of the fake broker: %s", resp.Status)
	}
	var stats struct {
		Total Count `json:"total"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&stats); err != nil {
		return Count{}, fmt.Errorf("statistics of the fake broker: %w", err)
	}
	return stats.Total, nil
}
