package application

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/preface"
	"github.com/turnout-mqtt/turnout/proxy/internal/memory"
	"github.com/turnout-mqtt/turnout/proxy/internal/trace"
	"github.com/turnout-mqtt/turnout/proxy/listen"
)

// Listener is one address for applications.
type Listener struct {
	Name, Address  string
	Clusters       []fsm.ClusterName // names, or "*"; each receives the credentials
	Users          []string          // user names and certificate names, or "*"
	MaxPacketBytes int               // in both directions; 0: 16 MiB
	Transport      preface.Options
}

func isListed(list []string, name string) bool {
	return slices.Contains(list, "*") || name != "" && slices.Contains(list, name)
}

// Options are the parts that a Server works with. All are required, except Listen and those that
// say otherwise.
type Options struct {
	Tables *fsm.Tables
	Log    ReplicatedLog
	Router Router
	// NoteRetained is called after the broker of a device's session has taken a retained message. It may be nil.
	NoteRetained func(ctx context.Context, o fsm.SessionOwner, at fsm.Place, topic string, payload []byte)
	// Detached reports that the tables are not the cluster's, so that every application is refused. nil: never.
	Detached func() bool
	// Memory bounds what all applications hold together. It may be nil.
	Memory *memory.Budget
	// Traces can follow the connections of applications. It may be nil.
	Traces *trace.Hub
	// Dial returns a connection to a node that is ready for a CONNECT. Its error is shown to operators.
	Dial func(ctx context.Context, c *fsm.Cluster, n fsm.Node, proxyHeader []byte) (net.Conn, error)
	// IsDeserted reports whether it is known that no device is connected at a leg, through any gateway.
	// If it is nil, devices do not keep a leg that has left the tables.
	IsDeserted func(context.Context, fsm.Leg) bool
	// AskGateways calls [Server.AnswerClaim] on all gateways that answer before ctx ends.
	AskGateways     func(ctx context.Context, c Claim) []Claim
	ConnectWait     time.Duration // from accept to the complete CONNECT
	ConnectTimeout  time.Duration // for a broker's CONNACK
	MaxConnectBytes int
	Listen          listen.Func
	Logger          *slog.Logger
	Registerer      prometheus.Registerer
}

// ReplicatedLog changes the tables.
type ReplicatedLog interface {
	ID() fsm.GatewayID
	// Propose returns once the local tables contain the change.
	Propose(context.Context, fsm.Command) (fsm.Result, error)
	// Barrier returns once the local tables contain everything that was acknowledged before the call.
	Barrier(context.Context) (index uint64, err error)
}

// Limits of a gateway, which leave memory and file descriptors to the devices.
const (
	maxPending  = 1024 // connections before their CONNECT
	maxSessions = 1000
	maxAllLegs  = 10_000
)

// Limits of one application.
const (
	defaultMaxPacket = 16 << 20
	maxLegs          = 128
	maxFilters       = fsm.MaxHubFilters
	maxFiltersAtOnce = 1024 // of requests that are served together
	maxOwedFilters   = 1024 // that an absent broker is still to unsubscribe
	maxFilterBytes   = 1024
	maxOpenPublishes = 1024    // also announced as Receive Maximum
	queueBytes       = 8 << 20 // of waiting messages, in each direction
	bufferBytes      = 32 << 10
	messageOverhead  = 256 // bytes that a waiting message costs beyond its own
)

// timers are the waits of a Server.
type timers struct {
	hold      time.Duration // before a PUBLISH or SUBSCRIBE that no broker takes is refused
	straggler time.Duration // for the other legs once one has answered
	write     time.Duration // for a write to the tables
	ask       time.Duration // for other gateways
	stall     time.Duration // for a peer that does not read
	ping      time.Duration // between pings on a leg; three without an answer end the link
	retry     time.Duration // first pause before another attempt
	check     time.Duration // between checks of blocks and the record
}

func makeDefaultTimers() timers {
	return timers{
		hold: 10 * time.Second, straggler: 3 * time.Second, write: 3 * time.Second, ask: 500 * time.Millisecond,
		stall: 30 * time.Second, ping: 5 * time.Second, retry: 200 * time.Millisecond, check: time.Second,
	}
}

// pause waits, and returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
