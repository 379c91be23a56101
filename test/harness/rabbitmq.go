package harness

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// RabbitMQCredential is the user and password of the management API. MQTT clients need none.
const RabbitMQCredential = "guest:guest"

const (
	// rabbitMQScript is behind Debian's wrapper, which would change to the user rabbitmq.
	rabbitMQScript = "/usr/lib/rabbitmq/bin/rabbitmq-server"
	// rabbitMQStartLimit is for one node, which needs some seconds of CPU time.
	rabbitMQStartLimit = 5 * time.Minute
)

// RabbitMQOptions describe a RabbitMQ cluster.
type RabbitMQOptions struct {
	Dir    string // for configuration, data and logs; required, must exist
	Nodes  int    // 0 means 1. Up to RabbitMQ 3.11, MQTT clients can connect only while a majority runs.
	Config string // further lines for rabbitmq.conf
}

// RabbitMQCluster is Debian's RabbitMQ with the MQTT and management plugins. As in a real cluster, the nodes use the
// same ports on different hosts: 127.0.0.2, 127.0.0.3 and so on.
type RabbitMQCluster struct {
	Nodes    []*RabbitMQNode
	MQTTPort int

	epmd *Process
}

// RabbitMQNode is one member of a cluster. It keeps its data from Stop or Kill9 to the next Start.
type RabbitMQNode struct {
	*Process
	Name          string // such as rabbit1@127.0.0.2
	Address       string // host:port for MQTT
	ManagementURL string

	dir string
	env []string
}

// RabbitMQ starts a cluster and returns when every node accepts MQTT clients. It runs until Close or the end of ctx.
func RabbitMQ(ctx context.Context, o RabbitMQOptions) (*RabbitMQCluster, error) {
	if o.Dir == "" {
		return nil, errors.New("check options: Dir is required")
	}
	c := &RabbitMQCluster{}
	if err := c.startAll(ctx, o); err != nil {
		c.Close()
		return nil, fmt.Errorf("start RabbitMQ: %w", err)
	}
	return c, nil
}

func (c *RabbitMQCluster) startAll(ctx context.Context, o RabbitMQOptions) error {
	hosts := make([]string, max(1, o.Nodes))
	for i := range hosts {
		hosts[i] = "127.0.0." + strconv.Itoa(2+i)
	}
	ports, err := FreePorts(3 + len(hosts))
	if err != nil {
		return err
	}
	c.MQTTPort = ports[0]
	managementPort, epmdPort, erlangPorts := ports[1], strconv.Itoa(ports[2]), ports[3:]

	// Without a port mapper of ours, the first node would start one as a daemon, which outlives the test.
	epmdEnv := []string{"ERL_EPMD_PORT=" + epmdPort, "ERL_EPMD_ADDRESS=" + strings.Join(hosts, ",")}
	if c.epmd, err = StartProcess(ctx, ProcessOptions{Path: "epmd", Env: epmdEnv}); err != nil {
		return err
	}
	if err := c.epmd.untilUp(ctx, "epmd", func() error { return probeTCP(hosts[0] + ":" + epmdPort) }); err != nil {
		return err
	}
	cookie := rand.Text()
	for i, host := range hosts {
		n := &RabbitMQNode{
			Name: fmt.Sprintf("rabbit%d@%s", i+1, host), Address: net.JoinHostPort(host, strconv.Itoa(c.MQTTPort)),
			ManagementURL: "http://" + net.JoinHostPort(host, strconv.Itoa(managementPort)),
			dir:           filepath.Join(o.Dir, fmt.Sprintf("rabbit%d-%d", i+1, c.MQTTPort)),
		}
		c.Nodes = append(c.Nodes, n)
		n.env = append(n.makeEnvironment(host, erlangPorts[i]), epmdEnv...)
		config := fmt.Sprintf(rabbitMQConfig, n.Address, host, managementPort, c.Nodes[0].Name) + o.Config + "\n"
		if err := n.writeFiles(config, cookie); err != nil {
			return err
		}
		if err := n.Start(ctx); err != nil { // one after the other, or each might found a cluster of its own
			return err
		}
	}
	return nil
}

const rabbitMQConfig = `listeners.tcp = none
mqtt.listeners.tcp.1 = %s
management.tcp.ip = %s
management.tcp.port = %d
loopback_users = none
collect_statistics_interval = 1000
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = %s
`

func (n *RabbitMQNode) makeEnvironment(host string, erlangPort int) []string {
	return []string{
		"HOME=" + n.dir, "RABBITMQ_NODENAME=" + n.Name, "RABBITMQ_USE_LONGNAME=true",
		"RABBITMQ_DIST_PORT=" + strconv.Itoa(erlangPort), "ERL_INETRC=" + n.dir + "/inetrc",
		"RABBITMQ_CONF_ENV_FILE=" + n.dir + "/none", "RABBITMQ_CONFIG_FILE=" + n.dir + "/rabbitmq.conf",
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + n.dir + "/plugins", "RABBITMQ_MNESIA_BASE=" + n.dir + "/data",
		"RABBITMQ_LOG_BASE=" + n.dir, "RABBITMQ_LOGS=-", "ERL_CRASH_DUMP_SECONDS=0",
		"RUNNING_UNDER_SYSTEMD=true", // the script then becomes the Erlang VM, so signals reach that
		// One scheduler that does not spin while idle, also in the short-lived VM that RabbitMQ starts.
		"ERL_FLAGS=+S 1 +sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {" +
			strings.ReplaceAll(host, ".", ",") + "}",
	}
}

func (n *RabbitMQNode) writeFiles(config, cookie string) error {
	err := os.Mkdir(n.dir, 0o700)
	for name, content := range map[string]string{
		"rabbitmq.conf": config, ".erlang.cookie": cookie, "plugins": "[rabbitmq_mqtt,rabbitmq_management].\n",
		"inetrc": "{lookup, [file]}.\n", // no DNS queries
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(n.dir, name), []byte(content), 0o600))
	}
	return err
}

// LogFile returns the path of the log, which spans restarts.
func (n *RabbitMQNode) LogFile() string { return filepath.Join(n.dir, "log") }

// Start starts a node that is not running, and returns when MQTT and the management API are up.
func (n *RabbitMQNode) Start(ctx context.Context) error {
	log, err := os.OpenFile(n.LogFile(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // the process has its own descriptor
	if n.Process, err = StartProcess(ctx, ProcessOptions{Path: rabbitMQScript, Env: n.env, Dir: n.dir, Log: log}); err != nil {
		return err
	}
	err = n.untilUpWithin(ctx, rabbitMQStartLimit, n.Name, func() error {
		if err := probeTCP(strings.TrimPrefix(n.ManagementURL, "http://")); err != nil {
			return err
		}
		return probeMQTT(n.Address)
	})
	if err != nil {
		text, _ := os.ReadFile(n.LogFile())
		return fmt.Errorf("%w; its log ends with:\n%s", err, text[max(0, len(text)-4000):])
	}
	return nil
}

// Close kills all processes of the cluster and waits for them. It is idempotent.
func (c *RabbitMQCluster) Close() {
	for _, n := range c.Nodes {
		if n.Process != nil {
			_ = n.Kill9()
		}
	}
	if c.epmd != nil {
		_ = c.epmd.Kill9()
	}
}

func probeTCP(address string) error {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return err
	}
	return conn.Close()
}
