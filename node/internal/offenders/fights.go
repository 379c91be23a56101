package offenders

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// An MQTT 3 broker does not say why it closes a session. But in a takeover the next session begins before the previous
// one ends, whereas a device that the broker throws out returns afterwards.

const (
	minTakeovers = 5   // make a fight
	maxSuspects  = 100 // of one gateway
	minKicks     = 2   // of one suspect make a gateway ask the others
	// minPeace is how long a fight must have stopped to be over. A slow fight needs three of its rounds.
	minPeace = 20 * time.Second
	// maxSlack bounds the allowance for the unknown travel time of an answer.
	maxSlack = 100 * time.Millisecond
)

var suspectsCall = rpc.Method[struct{}, suspectsReply]{Name: "offenders-suspects"}

type suspectsReply struct {
	Suspects []suspect `cbor:"1,keyasint,omitempty"`
}

type suspect struct {
	Device device `cbor:"1,keyasint"`
	Kicks  []kick `cbor:"2,keyasint"`
}

// kick is a session that was ended against the will of its device. It has ages, because the gateways' clocks differ.
type kick struct {
	Address  string        `cbor:"1,keyasint"`
	BeganAgo time.Duration `cbor:"2,keyasint"`
	EndedAgo time.Duration `cbor:"3,keyasint"`
}

// testimony is a reply with the local time at which it was made, give or take slack.
type testimony struct {
	suspectsReply
	at    time.Time
	slack time.Duration
}

// span is a kick in local time.
type span struct {
	gateway      fsm.GatewayID
	address      string
	began, ended time.Time
	slack        time.Duration
}

type fight struct {
	episode
	reporter fsm.GatewayID // raises the alarm, so that one fight is one alarm
	spans    []span
}

func (s *Service) answerSuspects(context.Context, struct{}) (suspectsReply, error) {
	return suspectsReply{s.listSuspects()}, nil
}

func (s *Service) listSuspects() (list []suspect) {
	now := time.Now()
	for _, local := range s.local.Kicks.ListSuspects(now, maxSuspects) {
		one := suspect{Device: newDevice(local.Key, local.ClientID, local.IDTail, local.Cluster)}
		for _, k := range local.Kicks {
			one.Kicks = append(one.Kicks, kick{k.Remote.Addr().Unmap().String(), now.Sub(k.Began), now.Sub(k.Ended)})
		}
		list = append(list, one)
	}
	return list
}

func (s *Service) gatherFights(ctx context.Context, ids []fsm.GatewayID) (fights []fight, missing []fsm.GatewayID) {
	ask := func(ctx context.Context, id fsm.GatewayID) (testimony, error) {
		asked := time.Now()
		reply, err := suspectsCall.Ask(ctx, s.gateways, id, struct{}{})
		half := time.Since(asked) / 2
		return testimony{reply, asked.Add(half), min(half, maxSlack)}, err
	}
	answers, missing := rpc.Split(rpc.Gather(ctx, ids, rpc.MaxAtOnce, ask))
	return findFights(time.Now(), answers), missing
}

// findFights returns the fights that go on, by client ID.
func findFights(now time.Time, answers []rpc.Answer[testimony]) (fights []fight) {
	candidates := map[device]fight{}
	for _, a := range answers {
		for _, s := range a.Reply.Suspects {
			id := s.Device
			id.Key = "" // a broker knows no device keys
			f, at := candidates[id], a.Reply.at
			f.Device, f.Limit, f.Action = s.Device, "client_id", "reported"
			if len(s.Kicks) >= minKicks {
				f.reporter = min(cmp.Or(f.reporter, a.Gateway), a.Gateway)
			}
			for _, k := range s.Kicks {
				f.spans = append(f.spans, span{a.Gateway, k.Address, at.Add(-k.BeganAgo), at.Add(-k.EndedAgo), a.Reply.slack})
			}
			candidates[id] = f
		}
	}
	for _, f := range candidates {
		if f.judgeSpans(now) {
			fights = append(fights, f)
		}
	}
	slices.SortFunc(fights, func(a, b fight) int { return cmp.Compare(a.Device.ClientID, b.Device.ClientID) })
	return fights
}

// judgeSpans fills in the episode, and reports whether the spans show a fight that goes on.
func (f *fight) judgeSpans(now time.Time) bool {
	slices.SortFunc(f.spans, func(a, b span) int { return b.began.Compare(a.began) })
	addresses := map[string]bool{}
	for i := 1; i < len(f.spans); i++ {
		winner, loser := f.spans[i-1], f.spans[i]
		gap := winner.began.Sub(loser.ended)
		if winner.gateway != loser.gateway {
			gap -= winner.slack + loser.slack
		}
		if gap <= 0 {
			f.Count, f.First, f.Last = f.Count+1, loser.ended.Unix(), max(f.Last, winner.ended.Unix())
			f.addAddresses(winner.address, loser.address)
			addresses[loser.address] = true
		}
	}
	// One mobile device also takes over its own dead sessions, but from a new address each time.
	if takeovers := int(f.Count); takeovers < max(minTakeovers, len(f.spans)/3) || len(addresses) == takeovers {
		return false
	}
	f.Seconds = int(f.Last-f.First) + 1
	round := 2 * time.Duration(f.Seconds) * time.Second / time.Duration(f.Count)
	return now.Sub(time.Unix(f.Last, 0)) < max(minPeace, 3*round)
}
