package sharing

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

const alarmDelay = 3 * time.Second // lets a broken connection come back

// Values of client.SharedTopic.State.
const (
	stateStarting = "starting"
	stateRunning  = "running"
	stateDegraded = "degraded"
	stateStopped  = "stopped"
	stateUnknown  = "unknown"
)

// statusCall asks for one topic, so that the answer stays small. A gateway that does not carry it answers without members.
var statusCall = rpc.Method[uint64, client.SharedTopic]{Name: "sharing-status", ReplyCodec: rpc.JSON}

func (c *Carrier) answerStatus(_ context.Context, id uint64) (client.SharedTopic, error) {
	if share := c.listShares()[id]; share != nil {
		return describeShare(share.Status()), nil
	}
	return client.SharedTopic{}, nil
}

func describeShare(status application.ShareStatus) client.SharedTopic {
	out := client.SharedTopic{State: stateRunning, Credential: status.Credential, Members: []client.SharedTopicMember{}}
	for _, m := range status.Members {
		described := describeMember(m.Name, m.ShareMember)
		described.Connected, described.Received, described.Sent = m.Connected, m.Received, m.Sent
		described.Problem, described.Warning = m.Problem, m.Warning
		out.Members = append(out.Members, described)
		switch {
		case m.Starting && out.State == stateRunning:
			out.State = stateStarting
		case !m.Starting && m.Problem != "":
			out.State, out.Problem = stateDegraded, cmp.Or(out.Problem, m.Name+": "+m.Problem)
		}
	}
	if status.Stop != "" {
		out.State, out.Problem = stateStopped, status.Stop
	}
	return out
}

func describeMember(name string, m fsm.ShareMember) client.SharedTopicMember {
	out := client.SharedTopicMember{Name: name, Missed: m.Missed, Dropped: m.Dropped, Loss: m.Loss}
	if m.LossMillis != 0 {
		out.LossTime = new(time.UnixMilli(m.LossMillis).UTC())
	}
	return out
}

// ListSharedTopics joins the tables with what the gateways say.
func (c *Carrier) ListSharedTopics(ctx context.Context) client.SharedTopicList {
	t := c.Tables.Topology()
	out := client.SharedTopicList{Items: make([]client.SharedTopic, len(t.SharedTopics))}
	missing := make([][]string, len(t.SharedTopics))
	var asking sync.WaitGroup
	for i, topic := range t.SharedTopics {
		asking.Go(func() { out.Items[i], missing[i] = c.describeTopic(ctx, t, topic) })
	}
	asking.Wait()
	out.Missing = slices.Compact(slices.Sorted(slices.Values(slices.Concat(missing...))))
	out.Partial = len(out.Missing) > 0
	slices.SortFunc(out.Items, func(a, b client.SharedTopic) int { return cmp.Compare(a.Filter, b.Filter) })
	return out
}

// describeTopic asks the gateways in the order in which they would carry a topic. If none does, it also returns those that
// did not answer.
func (c *Carrier) describeTopic(
	ctx context.Context, t *fsm.Topology, topic *fsm.SharedTopic,
) (out client.SharedTopic, missing []string) {
	for _, id := range rankGateways(c.listAlive(t), topic.ID) {
		reply, err := statusCall.Ask(ctx, c.Peer, id, topic.ID)
		if err != nil {
			missing = append(missing, string(id))
		} else if reply.State != "" {
			g, _ := t.Gateway(id)
			out, missing = reply, nil
			out.Gateway = g.Name
			if !isSameMembers(t, topic, reply.Members) || reply.Credential != topic.Credential { // it has yet to follow the tables
				out.State, out.Problem = "", ""
			}
			break
		}
	}
	if out.State == "" {
		if out.State, out.Members = stateStarting, []client.SharedTopicMember{}; len(missing) > 0 {
			out.State, out.Problem = stateUnknown, "no gateway that answers carries it"
		}
		for _, leg := range t.LegsOf(topic.Clusters) {
			m, _ := topic.Member(leg)
			out.Members = append(out.Members, describeMember(t.LegName(leg), m))
		}
	}
	if topic.Stopped != "" {
		out.State, out.Problem = stateStopped, topic.Stopped
	}
	out.Filter, out.Credential = topic.Filter, topic.Credential
	for _, name := range topic.Clusters {
		out.Clusters = append(out.Clusters, string(name))
	}
	return out, missing
}

// isSameMembers reports whether a gateway's list begins with the members of the tables, and has no other that works badly.
func isSameMembers(t *fsm.Topology, topic *fsm.SharedTopic, members []client.SharedTopicMember) bool {
	legs := t.LegsOf(topic.Clusters)
	isNamed := func(leg fsm.Leg, m client.SharedTopicMember) bool { return t.LegName(leg) == m.Name }
	return len(members) >= len(legs) && slices.EqualFunc(legs, members[:len(legs)], isNamed) &&
		!slices.ContainsFunc(members[len(legs):], func(m client.SharedTopicMember) bool { return m.Problem != "" })
}

// raiseAlarms reports the topics that this gateway carries. A stopped one has no gateway, so all report it.
func (c *Carrier) raiseAlarms(t *fsm.Topology) {
	var stopped, degraded, losses, reordered alarmText
	shares, before, named := c.listShares(), c.degraded, c.losses
	c.degraded, c.losses = map[uint64]time.Time{}, map[uint64][]application.MemberStatus{}
	if c.stranded.Load() && len(t.SharedTopics) > 0 {
		degraded.add("", "this gateway can use no broker, so others copy its topics; check its credentials, network and upstream.allow")
	}
	for _, topic := range t.SharedTopics {
		var status application.ShareStatus
		if share := shares[topic.ID]; share != nil {
			status = share.Status()
		}
		described := describeShare(status)
		switch {
		case topic.Stopped != "" || described.State == stateStopped:
			stopped.add(topic.Filter, fmt.Sprintf("%q: %s", topic.Filter, cmp.Or(topic.Stopped, described.Problem)))
		case described.State == stateDegraded:
			if c.degraded[topic.ID] = cmp.Or(before[topic.ID], time.Now()); time.Since(c.degraded[topic.ID]) >= alarmDelay {
				degraded.add(topic.Filter, fmt.Sprintf("%q at %s", topic.Filter, described.Problem))
			}
		}
		if devices, more := c.ListReordered(topic.ID); len(devices) > 0 {
			reordered.add(topic.Filter, describeReordered(topic.Filter, devices, more))
		}
		c.losses[topic.ID] = listLosses(topic, status.Members, named[topic.ID])
		for _, m := range c.losses[topic.ID] {
			losses.add(topic.Filter, describeLoss(topic, &m, shares[topic.ID] != nil))
		}
		c.unwritten.update(topic.Filter, shares[topic.ID], status.Members)
		for _, name := range c.unwritten.listLost(topic.Filter) {
			const text = "%q: %s may have missed messages and retained values while this gateway had no quorum"
			losses.add(topic.Filter, fmt.Sprintf(text, topic.Filter, name))
		}
	}
	if err := c.unwritten.save(func(filter string) bool { return t.SharedTopic(filter) != nil }); err != nil {
		c.Logger.Error("losses of shared topics not saved; a restart would forget them", "error", err)
	}
	if err := c.unwritten.unreadable; err != nil && len(t.SharedTopics) > 0 {
		losses.add("", fmt.Sprintf("brokers may have missed messages before this gateway started; it cannot read %s: %v", c.File, err))
	}
	c.Peer.SetAlarm(peer.AlarmShareStopped, stopped.String())
	c.Peer.SetAlarm(peer.AlarmShareMember, degraded.String())
	c.Peer.SetAlarm(peer.AlarmShareLoss, losses.String())
	c.Peer.SetAlarm(peer.AlarmShareOrder, reordered.String())
}

func describeReordered(filter string, devices []fsm.DeviceKey, more bool) string {
	var names []string
	for _, key := range devices {
		names = append(names, fmt.Sprintf("%.64q", key))
	}
	if more {
		names = append(names, "and others")
	}
	return fmt.Sprintf("%q: messages that a broker missed may have come out of order to %s", filter, strings.Join(names, ", "))
}

// alarmText has the details of the first few problems, and the filters of all others.
type alarmText struct {
	details, filters []string
	more             int
}

func (a *alarmText) add(filter, detail string) {
	const shown = 3
	if len(a.details) < shown {
		a.details = append(a.details, detail)
		return
	}
	a.more++
	a.filters = slices.Compact(append(a.filters, fmt.Sprintf("%.128q", filter)))
}

func (a *alarmText) String() string {
	text := strings.Join(a.details, "; ")
	if a.more > 0 {
		text += fmt.Sprintf("; and %d more on %s", a.more, strings.Join(a.filters, ", "))
	}
	return text
}
