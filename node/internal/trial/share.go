package trial

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	// shareClientPrefix begins the client identifiers of shared topics, so rights that name it cover the trial too.
	shareClientPrefix = "turnout-share-"
	sendNoRetained    = 2 // Retain Handling, MQTT 5.0 §3.8.3.1
)

// ShareOutcome says what a problem means for a shared topic.
type ShareOutcome uint8

// The outcomes. The zero value means no problem.
const (
	ShareRefused      ShareOutcome = iota + 1 // the settings cannot work at this member
	ShareUnknown                              // nothing was found out
	ShareOnlyReceives                         // the member lacks MQTT 5
)

// ShareProblem is one problem of a shared topic, with all members that have it.
type ShareProblem struct {
	Outcome ShareOutcome
	Cause   string // a sentence about "the broker"
	Members []string
}

// DescribeMembers names the first few members.
func (p *ShareProblem) DescribeMembers() string {
	names := strings.Join(p.Members[:min(len(p.Members), maxNamed)], ", ")
	if more := len(p.Members) - maxNamed; more > 0 {
		return fmt.Sprintf("%s and %d more", names, more)
	}
	return names
}

// TryShare logs in at each member of a shared topic and subscribes to its filter. It publishes nothing, so it does not
// find out whether the login may publish. It ends within five seconds.
func (t Trial) TryShare(ctx context.Context, topo *fsm.Topology, share *fsm.PutSharedTopic) (problems []ShareProblem) {
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	legs := topo.LegsOf(share.Clusters)
	found, slots := make([]ShareProblem, len(legs)), make(chan struct{}, maxAtOnce)
	var running sync.WaitGroup
	for i, leg := range legs {
		slots <- struct{}{} // after the deadline, a member fails at once
		running.Go(func() {
			found[i] = t.tryLeg(ctx, topo.ClusterByID(leg.Cluster), leg, share)
			<-slots
		})
	}
	running.Wait()
	for i, p := range found {
		if p.Outcome == 0 {
			continue
		}
		at := slices.IndexFunc(problems, func(q ShareProblem) bool { return q.Cause == p.Cause })
		if at < 0 {
			at, problems = len(problems), append(problems, p)
		}
		problems[at].Members = append(problems[at].Members, topo.LegName(legs[i]))
	}
	return problems
}

// ReachesMember reports whether this gateway can subscribe at any member of a shared topic.
func (t Trial) ReachesMember(ctx context.Context, s *fsm.SharedTopic) bool {
	topo := t.Tables.Topology()
	usable := len(topo.LegsOf(s.Clusters))
	for _, p := range t.TryShare(ctx, topo, &fsm.PutSharedTopic{Filter: s.Filter, Clusters: s.Clusters, Credential: s.Credential}) {
		usable -= len(p.Members)
	}
	return usable > 0
}

// tryLeg tries the nodes of a member until one gives an answer.
func (t Trial) tryLeg(ctx context.Context, c *fsm.Cluster, leg fsm.Leg, share *fsm.PutSharedTopic) (p ShareProblem) {
	for _, node := range c.Nodes {
		if node.Address == "" || c.LegOf(node.ID) != leg {
			continue
		}
		anonymous := false
		s, err := logIn(ctx, func(ctx context.Context) (net.Conn, mqtt.Connect, error) {
			socket, login, err := t.Channels.DialMember(ctx, c, node, share.Credential)
			login.ClientID, anonymous = []byte(shareClientPrefix+rand.Text()[:9]), !login.HasUsername // 23 bytes, §3.1.3.1
			return socket, login, err
		})
		if err == nil {
			p = s.trySharedFilter(share.Filter)
			s.close()
		} else {
			p = explainShareLogin(err, anonymous)
		}
		if p.Outcome != ShareUnknown || ctx.Err() != nil {
			break
		}
	}
	return p
}

func (s *session) trySharedFilter(filter string) ShareProblem {
	if s.version != mqtt.V5 {
		return ShareProblem{Outcome: ShareOnlyReceives, Cause: "the broker lacks MQTT 5, so it only receives: " +
			"its own messages do not cross, and applications that also reach it hear copies twice"}
	}
	r := packet.Request{Type: mqtt.SUBSCRIBE, ID: 1, Filters: []packet.Filter{
		{Text: filter, QoS: 1, RetainHandling: sendNoRetained, NoLocal: true, RetainAsPublished: true},
	}}
	switch refused := s.request(r.Append(nil, s.version), mqtt.SUBACK); {
	case refused:
		return ShareProblem{Outcome: ShareRefused, Cause: "the broker refuses the subscription to the filter"}
	case errors.Is(s.err, errClosed):
		return ShareProblem{Outcome: ShareRefused, Cause: s.err.Error()}
	case s.err != nil:
		return ShareProblem{Outcome: ShareUnknown, Cause: s.err.Error()}
	}
	return ShareProblem{}
}

func explainShareLogin(err error, anonymous bool) ShareProblem {
	p := ShareProblem{Outcome: ShareRefused, Cause: describeError(err)}
	switch {
	case errors.Is(err, errLoginRefused) && anonymous:
		p.Cause = "the broker refuses a login without a user and password"
	case errors.Is(err, errLoginRefused):
		p.Cause = "the broker refuses this user and password"
	case driver.ClassOf(err) == driver.ClassNoCredential:
		p.Cause = "the gateway cannot read the credential: " + p.Cause
	case !errors.Is(err, channel.ErrIsolated):
		p.Outcome = ShareUnknown
	}
	return p
}
