package trial

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/retained"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Dial returns a connection to the MQTT port of a node that is ready for a CONNECT.
type Dial func(ctx context.Context, c *fsm.Cluster, n fsm.Node, proxyHeader []byte) (net.Conn, error)

// LacksMQTT5 reports whether a node of the cluster knows MQTT 3.1.1 and not MQTT 5. It sends no credentials, because a
// refusal shows the version too. A node that does not answer within two seconds lacks nothing.
func LacksMQTT5(ctx context.Context, c *fsm.Cluster, dial Dial) bool {
	i := slices.IndexFunc(c.Nodes, func(n fsm.Node) bool { return n.Address != "" && n.State == fsm.NodeUp })
	if i < 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	speaks := func(v mqtt.Version) (yes, known bool) {
		conn, err := dial(ctx, c, c.Nodes[i], nil)
		if err != nil {
			return false, false
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
		return offerVersion(conn, v)
	}
	if yes, known := speaks(mqtt.V5); yes || !known {
		return false
	}
	yes, _ := speaks(mqtt.V311) // a load balancer without a broker closes every connection
	return yes
}

func offerVersion(conn net.Conn, v mqtt.Version) (taken, known bool) {
	connect := mqtt.Connect{Version: v, CleanStart: true, KeepAlive: 10, ClientID: []byte(retained.NewTestKey())}
	if _, err := conn.Write(mqtt.AppendConnect(nil, connect)); err != nil {
		return false, false
	}
	var connack [4]byte // with long properties, the last byte has the flags, which are 0
	if _, err := io.ReadFull(conn, connack[:]); err != nil {
		return false, !errors.Is(err, os.ErrDeadlineExceeded) // RabbitMQ just closes the connection
	}
	_, _ = conn.Write(mqtt.ClientDisconnect(v))
	return connack[3] != mqtt.ReturnUnacceptableVersion && connack[3] != mqtt.CodeUnsupportedVersion,
		mqtt.TypeOf(connack[0]) == mqtt.CONNACK
}
