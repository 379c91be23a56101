package trial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/retained"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	trialTime = 4 * time.Second // without the cleanup
	maxAtOnce = 32              // nodes
	maxNamed  = 3               // nodes in one sentence
)

// Setting is a setting of a cluster that a problem is about.
type Setting struct {
	Field string // in the admin API
	Flag  string // on the command line
}

var (
	managementCredential = Setting{"credential", "--credential"}
	channelKind          = Setting{"channel.kind", "--channel"}
	channelURL           = Setting{"channel.url", "--channel-url"}
	channelCredential    = Setting{"channel.credential", "--channel-credential"}
	replyCredential      = Setting{"channel.reply_credential", "--reply-credential"}
)

// Problem is something that does not work, or that could not be tried.
type Problem struct {
	Setting
	Text    string // a sentence without the setting's name
	Unknown bool   // nothing was found out
}

// Trial tries channels. It may be used by any number of goroutines.
type Trial struct {
	Tables   *fsm.Tables
	Channels *channel.Commander
}

// run is one trial of a cluster, or its part at one node.
type run struct {
	Trial
	cluster *fsm.Cluster
	channel *fsm.ChannelSpec
	node    fsm.Node
	key     fsm.DeviceKey // of the made-up device
}

func (t Trial) newRun(c *fsm.Cluster, node fsm.Node) *run {
	return &run{Trial: t, cluster: c, channel: &c.Spec.Channel, node: node, key: retained.NewTestKey()}
}

// TryNode tries at one node what moving devices need: the copy of retained messages, and commands. Only the copy can
// be reported as unknown. It ends within five seconds.
func (t Trial) TryNode(ctx context.Context, c *fsm.Cluster, node fsm.Node) []Problem {
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	r := t.newRun(c, node)
	var running sync.WaitGroup
	var commands []Problem
	running.Go(func() {
		if r.sendsToNodes() {
			commands = r.tryCommands(ctx)
		} else if r.channel.Kind != fsm.ChannelNone {
			commands = r.tryServer(ctx)
		}
	})
	carrying := r.tryCarrying(ctx)
	running.Wait()
	commands = slices.DeleteFunc(commands, func(p Problem) bool { return p.Unknown || slices.Contains(carrying, p) })
	return append(carrying, commands...)
}

// TryCluster tries all that the settings of a cluster ask of its channel, at each of its independent nodes. It ends
// within five seconds.
func (t Trial) TryCluster(ctx context.Context, c *fsm.Cluster) []Problem {
	if c.Spec.Channel.Kind == fsm.ChannelNone {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	nodes := c.Nodes
	if c.Spec.NodesShare() {
		nodes = nodes[:min(1, len(nodes))]
	}
	var running sync.WaitGroup
	var general []Problem
	running.Go(func() { general = t.newRun(c, fsm.Node{}).tryServer(ctx) })
	atNodes, slots := make([][]Problem, len(nodes)), make(chan struct{}, maxAtOnce)
	for i, node := range nodes {
		slots <- struct{}{} // after the deadline, a node fails at once
		running.Go(func() {
			atNodes[i] = t.newRun(c, node).tryAtNode(ctx)
			<-slots
		})
	}
	running.Wait()
	return append(general, joinNodes(nodes, atNodes)...)
}

// tryAtNode tries all that the channel does at a node.
func (r *run) tryAtNode(ctx context.Context) []Problem {
	var running sync.WaitGroup
	var commands, replies, carrying []Problem
	if r.sendsToNodes() {
		running.Go(func() { commands = r.tryCommands(ctx) })
	}
	// The other kinds of channel need no MQTT login until somebody waits for a reply.
	if r.channel.Kind == fsm.ChannelMQTT || r.hasReplySettings() {
		running.Go(func() { replies = r.tryReplies(ctx) })
	}
	if r.cluster.Spec.CarrySessions {
		running.Go(func() { carrying = r.tryCarrying(ctx) })
	}
	running.Wait()
	return slices.Concat(commands, replies, carrying)
}

func (r *run) sendsToNodes() bool { return r.channel.Kind == fsm.ChannelMQTT && r.channel.URL == "" }

func (r *run) hasReplySettings() bool { return r.channel.ReplyCredential+r.channel.ReplyTopic != "" }

// joinNodes names the nodes of each problem, and reports a problem of many nodes once.
func joinNodes(nodes []fsm.Node, found [][]Problem) (joined []Problem) {
	names := map[Problem][]string{}
	for i, problems := range found {
		name := fmt.Sprintf("%q", nodes[i].Name)
		for _, p := range problems {
			if names[p] == nil {
				joined = append(joined, p)
			}
			names[p] = slices.Compact(append(names[p], name))
		}
	}
	for i, p := range joined {
		at := "node " + names[p][0]
		if n := len(names[p]); n > maxNamed {
			at = fmt.Sprintf("nodes %s and %d more", strings.Join(names[p][:maxNamed], ", "), n-maxNamed)
		} else if n > 1 {
			at = "nodes " + strings.Join(names[p], ", ")
		}
		joined[i].Text = "at " + at + ", " + p.Text
	}
	return joined
}

// user is one of the two MQTT logins of a channel.
type user struct {
	Setting
	anonymous bool
	dial      dialer
}

// findUser returns the login that listens, or else the one that publishes commands.
func (r *run) findUser(listens bool) user {
	u := user{Setting: channelCredential, anonymous: r.channel.Credential == ""}
	if listens && (r.channel.ReplyCredential != "" || r.channel.Kind != fsm.ChannelMQTT) {
		u = user{Setting: replyCredential, anonymous: r.channel.ReplyCredential == ""}
	}
	u.dial = func(ctx context.Context) (net.Conn, mqtt.Connect, error) {
		return r.Channels.DialTrial(ctx, r.cluster, r.node, listens)
	}
	return u
}

func (s Setting) report(format string, args ...any) []Problem {
	return []Problem{{Setting: s, Text: fmt.Sprintf(format, args...)}}
}

func (s Setting) reportUnknown(format string, args ...any) []Problem {
	return []Problem{{Setting: s, Text: fmt.Sprintf(format, args...), Unknown: true}}
}

// explainError turns the error of a login or a session into a problem.
func (u user) explainError(err error) []Problem {
	switch {
	case errors.Is(err, errLoginRefused) && u.anonymous:
		return u.report("the broker refuses a login without a user and password")
	case errors.Is(err, errLoginRefused):
		return u.report("the broker refuses this user and password")
	case errors.Is(err, errNoRetain), errors.Is(err, channel.ErrIsolated):
		return channelKind.report("%v", err)
	case driver.ClassOf(err) == driver.ClassNoCredential:
		return u.report("the channel cannot log in: %s", describeError(err))
	}
	return u.reportUnknown("the gateway could not find out whether the channel works: %s", describeError(err))
}

// describeError returns the words of an error without its class.
func describeError(err error) string {
	if e, ok := errors.AsType[*driver.Error](err); ok {
		return e.Detail
	}
	return err.Error()
}

// showTopic writes a topic of the made-up device as its template.
func (r *run) showTopic(topic string) string {
	return strings.ReplaceAll(topic, string(r.key), "{key}")
}
