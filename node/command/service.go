// Package command sends the admin API's commands to devices. It claims a command's ID among the gateways, finds the
// device, has package channel publish there, and waits for the reply. It stores no command and never retries one that
// a broker may have taken. DESIGN.md says what holds under faults.
package command

import (
	"context"
	"encoding/base64"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/ledger"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

const (
	// maxSearches is how many searches for devices run at a time. Commands that come meanwhile share the next one.
	maxSearches = 3
	// callInterval is the least time between two calls to other gateways under load.
	callInterval = 4 * time.Millisecond
	// searchPatience is how long commands wait for a slow search before they start another one.
	searchPatience = 25 * time.Millisecond
)

// guessedHome warns that an accepted command may have missed a device that is away from home.
const guessedHome = "a gateway did not answer, so the command went to the device's home"

// Network reaches the gateways of the roster. *peer.Peer is one.
type Network interface {
	ID() fsm.GatewayID
	Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error)
}

// Options are what a Service is made of. All are needed.
type Options struct {
	Fence    *ledger.Fence // may be nil
	Tables   *fsm.Tables
	Channels *channel.Commander
	Keeper   *Keeper
	Network  Network
	Locate   func(context.Context, []fsm.DeviceKey) []locator.Whereabouts
	Explain  func(route.ExplainRequest) route.Explanation
	// Upgrading reports whether any gateway is handing over to a new process.
	Upgrading func() bool
	// NoteRetained keeps an unfinished copy from undoing a retained command. It may be nil.
	NoteRetained func(ctx context.Context, o fsm.SessionOwner, at fsm.Place, topic string, payload []byte)
}

// Service implements api.Commander and api.CommandPlanner. Any goroutine may use it.
type Service struct {
	o        Options
	ids      *idClaims
	searches *rpc.Batcher[fsm.DeviceKey, locator.Whereabouts]

	stop    context.CancelFunc // ends calls to other gateways
	mu      sync.Mutex         // guards closed, and running.Add against Close
	closed  bool
	running sync.WaitGroup
}

// New returns a Service. The caller closes it.
func New(o Options) *Service {
	life, stop := context.WithCancel(context.Background())
	s := &Service{o: o, stop: stop}
	s.ids = &idClaims{
		life: life, running: &s.running, network: o.Network, local: o.Keeper, links: map[fsm.GatewayID]*keeperLink{},
		roster: func() []fsm.Gateway { return o.Tables.Topology().Gateways },
	}
	s.searches = &rpc.Batcher[fsm.DeviceKey, locator.Whereabouts]{
		Go: s.running.Go, MaxCalls: maxSearches, MaxWeight: locator.MaxKeys, Interval: callInterval, Patience: searchPatience,
		Call: func(keys []fsm.DeviceKey) []locator.Whereabouts { return o.Locate(life, keys) },
	}
	return s
}

// Close waits for the commands on their way. Close the channels first to end them early.
func (s *Service) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.stop()
	s.running.Wait()
}

// runIfOpen returns the result of work, for which Close waits.
func (s *Service) runIfOpen(id string, work func() client.CommandResult) client.CommandResult {
	s.mu.Lock()
	open := !s.closed
	if open {
		s.running.Add(1)
		defer s.running.Done()
	}
	s.mu.Unlock()
	result := rejectCommand("the gateway is stopping")
	if open {
		result = work()
	}
	result.ID = id
	return result
}

// Send implements api.Commander.
func (s *Service) Send(ctx context.Context, to api.Target, cmd api.Command) client.CommandResult {
	var topic string // it is not stored with the ID, so that the devices of a batch share one stored result
	result := s.runIfOpen(cmd.ID, func() client.CommandResult {
		return s.ids.sendOnce(ctx, claimKey(to), cmd, func() client.CommandResult {
			result, reply := s.publishCommand(ctx, to, cmd)
			if reply != nil {
				awaitReply(ctx, reply, cmd.WaitReply, &result)
			}
			topic, result.Topic = result.Topic, ""
			return result
		})
	})
	result.Topic = topic
	if result.Cluster == "" {
		result.Cluster = string(to.Cluster.Name)
	}
	return result
}

// PlanCommand implements api.CommandPlanner.
func (s *Service) PlanCommand(to api.Target, cmd api.Command) client.CommandResult {
	return s.runIfOpen(cmd.ID, func() client.CommandResult {
		found := s.findDevice(context.Background(), to.Key)
		at, carried := s.o.Tables.SessionPlace(to.Key, cmd.Retain)
		if !carried {
			at = fsm.Place{}
		}
		target := s.chooseTarget(to, found, at)
		result := client.CommandResult{Outcome: client.OutcomePlanned}
		topic, why := s.checkCommand(target, cmd)
		if why != "" {
			result = rejectCommand(why)
		} else if target.Presence == channel.Absent {
			result = client.CommandResult{Outcome: client.OutcomeOffline, Detail: "the device is not connected"}
		}
		result.Cluster, result.Node = string(target.Cluster.Name), string(target.Node.Name)
		if cmd.Subtopic != "" {
			result.Topic = topic
		}
		return result
	})
}

// publishCommand chooses the destination, and returns when the broker has answered.
func (s *Service) publishCommand(
	ctx context.Context, to api.Target, cmd api.Command,
) (client.CommandResult, *channel.PendingReply) {
	found := s.findDevice(ctx, to.Key)
	at, done, err := s.o.Fence.BeginPublish(ctx, to.Key, cmd.Retain)
	if err != nil {
		return rejectCommand(err.Error()), nil
	}
	defer done()
	found, at = s.hideOtherTenants(to, found, at)
	target := s.chooseTarget(to, found, at)
	if !to.Limit.Allows(s.o.Tables.Topology(), target.Cluster.ID) {
		return rejectCommand("the device's messages go to a broker outside your clusters at present"), nil
	}
	var topic string
	if cmd.Retain || cmd.Subtopic != "" { // Publish checks all that concerns a plain command
		var why string
		if topic, why = s.checkCommand(target, cmd); why != "" {
			return client.CommandResult{Outcome: client.OutcomeRejected, Detail: why, Cluster: string(target.Cluster.Name)}, nil
		}
	}
	converted := convertCommand(cmd)
	converted.ReplyPlaces = func() []fsm.Place { return s.keepAllowedPlaces(to.Limit, s.listReplyPlaces(target, found)) }
	d := s.o.Channels.Publish(ctx, target, converted)
	if target.Parts.ClientID == "" && target.Cluster.Spec.Channel.Kind == fsm.ChannelEMQX {
		d.Result = channel.WithoutProof(d.Result)
	}
	if found.Presence() == locator.Unknown && at == (fsm.Place{}) &&
		(d.Outcome == driver.Accepted || d.Outcome == driver.Retained) {
		d.Detail = strings.TrimPrefix(d.Detail+"; "+guessedHome, "; ")
	}
	switch {
	case !cmd.Retain || d.Outcome == driver.Rejected:
	case at != fsm.Place{}:
		s.noteRetained(ctx, to.Key, at, topic, cmd.Payload)
	case len(cmd.Payload) == 0:
		d.Result = s.deleteElsewhere(ctx, to.Limit, target, found, cmd.Subtopic, d.Result)
	}
	result := client.CommandResult{
		Outcome: string(d.Outcome), Detail: d.Detail, Cluster: string(target.Cluster.Name), Node: string(d.Node.Name),
	}
	if cmd.Subtopic != "" {
		result.Topic = topic
	}
	return result, d.Reply
}

func convertCommand(cmd api.Command) channel.Command {
	return channel.Command{
		ID: cmd.ID, Payload: cmd.Payload, QoS: new(cmd.QoS), ExpirySeconds: new(uint32(cmd.Expiry / time.Second)),
		WantsReply: cmd.WaitReply > 0, Retain: cmd.Retain, Subtopic: cmd.Subtopic,
	}
}

// awaitReply adds the reply to a result, or the reason why there is none.
func awaitReply(ctx context.Context, reply *channel.PendingReply, limit time.Duration, result *client.CommandResult) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	switch payload, err := reply.Wait(ctx); {
	case err != nil:
		result.NoReply = err.Error()
	case utf8.Valid(payload):
		result.Reply = &client.CommandReply{Payload: new(string(payload))}
	default:
		result.Reply = &client.CommandReply{PayloadBase64: new(base64.StdEncoding.EncodeToString(payload))}
	}
}

func rejectCommand(why string) client.CommandResult {
	return client.CommandResult{Outcome: client.OutcomeRejected, Detail: why}
}
