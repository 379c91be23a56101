// Package onebroker lets one plain broker judge Turnout. It plays a seeded history of devices and applications twice:
// against one Mosquitto, and against three gateways with several Mosquittos while an operator and faults act. Every
// difference in what the clients saw needs an excuse (excuses.go).
//
// A history has rounds. In a round, clients first connect or leave, and then publish. The operator and the faults act
// at the same time, on Turnout's side only. Both sides settle between rounds, so the plain broker has one right answer.
//
// The package believes only the clients and what the operator was told. It knows nothing of Turnout's code.
package onebroker

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// History is everything that happens in one run. Its JSON replays it.
type History struct {
	AccessRules bool     `json:"access_rules,omitempty"` // brokers confine each device to its own topics and the group's
	Heeds       bool     `json:"heeds,omitempty"`        // the operator skips a step whose dry run warns
	Clients     []Client `json:"clients"`
	Rounds      [][]Step `json:"rounds"`
}

// Client is a device or an application. It connects before the first round.
type Client struct {
	ID          string `json:"id"`
	Application bool   `json:"application,omitempty"`
	Version     byte   `json:"version"` // 4 is MQTT 3.1.1
	Clean       bool   `json:"clean,omitempty"`
	Subscribes  When   `json:"subscribes"`
	InGroup     bool   `json:"in_group,omitempty"` // a device also subscribes to groupTopic
}

// When says at which connections a client subscribes.
type When string

// The habits of real clients.
const (
	AtBoot         When = "at boot"
	WithoutSession When = "without a session"
	Always         When = "always"
)

// Action is the kind of a step.
type Action string

// Steps of clients, which happen on both sides.
const (
	Wake    Action = "wake"
	Sleep   Action = "sleep"
	Die     Action = "die"     // the connection breaks, so the broker publishes the will
	Nap     Action = "nap"     // a sleeping device connects for 200 ms
	GiveUp  Action = "give up" // a sleeping device sends its CONNECT, and leaves before the CONNACK
	Publish Action = "publish" // a few numbered messages to the topic in What
	Retain  Action = "retain"
	Delete  Action = "delete" // a retained message
)

// Steps of the operator, and faults. They happen only on Turnout's side.
const (
	Move          Action = "move"   // all devices, to the cluster in What
	Revert        Action = "revert" // the latest move
	Assign        Action = "assign" // the device in Who, to the cluster in What
	Drain         Action = "drain"  // a node, until the round ends
	Upgrade       Action = "upgrade"
	KillGateway   Action = "kill gateway" // until the round ends
	FreezeGateway Action = "freeze gateway"
	RestartBroker Action = "restart broker" // with its sessions
)

// Step is one thing that somebody does in a round.
type Step struct {
	Do   Action `json:"do"`
	Who  string `json:"who,omitempty"` // a client, gateway or broker node
	What string `json:"what,omitempty"`
}

func (s Step) changesConnection() bool {
	return slices.Contains([]Action{Wake, Sleep, Die, Nap, GiveUp}, s.Do)
}
func (s Step) publishes() bool { return s.Do == Publish || s.Do == Retain || s.Do == Delete }

const groupTopic = "groups/all"

func commandTopic(device string) string { return "devices/" + device + "/commands" }
func configTopic(device string) string  { return "devices/" + device + "/config" }
func upTopic(device string) string      { return "devices/" + device + "/up" }
func willTopic(device string) string    { return "devices/" + device + "/will" }

func (c *Client) listFilters() []string {
	if c.Application {
		return []string{upTopic("+"), willTopic("+")}
	}
	filters := []string{commandTopic(c.ID), configTopic(c.ID)}
	if c.InGroup {
		filters = append(filters, groupTopic)
	}
	return filters
}

// The fleet of every history. New devices go to the first cluster. The first letter of a node names its cluster.
var (
	clusters     = []string{"west", "east"}
	nodes        = []string{"w1", "w2", "e1"}
	gatewayNames = []string{"gw-1", "gw-2", "gw-3"}
)

// sender is the application that publishes. It never sleeps.
const sender = "backend"

// Generate returns the history of a seed. Each seed leaves out some features, so that one fault does not hide all others.
func Generate(seed uint64, rounds int) History {
	g := generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	g.faults, g.groups, g.sleepers = g.chance(2), g.chance(3), !g.chance(4)
	g.History = History{AccessRules: g.chance(2), Heeds: g.chance(2), Clients: []Client{
		{ID: sender, Application: true, Version: 5, Subscribes: WithoutSession},
		{ID: "billing", Application: true, Version: pick(g.Rand, byte(4), 5), Subscribes: pick(g.Rand, WithoutSession, Always)},
	}}
	for i := range 6 {
		c := Client{ID: fmt.Sprint("meter-", i), Version: pick(g.Rand, byte(4), 5), Subscribes: Always, InGroup: g.groups && !g.chance(3)}
		if c.Clean = g.chance(5); !c.Clean {
			c.Subscribes = pick(g.Rand, AtBoot, WithoutSession, Always)
		}
		g.Clients = append(g.Clients, c)
	}
	asleep := map[string]bool{}
	for range rounds {
		g.Rounds = append(g.Rounds, slices.Concat(g.planTurnoutSteps(), g.planClientSteps(asleep)))
	}
	return g.History
}

type generator struct {
	*rand.Rand
	History
	faults, groups, sleepers bool

	home       int  // index of the cluster that has most devices, unless Turnout refused a step
	revertible bool // a move took them there
}

// chance is true once in n times.
func (g *generator) chance(n int) bool { return g.IntN(n) == 0 }

func pick[T any](r *rand.Rand, options ...T) T { return options[r.IntN(len(options))] }

func (g *generator) planTurnoutSteps() []Step {
	move := Step{Do: Move, What: clusters[1-g.home]}
	steps := []Step{pick(g.Rand,
		move, move, Step{Do: Revert},
		Step{Assign, pick(g.Rand, g.Clients[2:]...).ID, pick(g.Rand, clusters...)},
		Step{Do: Drain, Who: pick(g.Rand, "w1", "w2")}, Step{Do: Upgrade, Who: pick(g.Rand, gatewayNames...)},
	)}
	if steps[0].Do == Revert && !g.revertible {
		steps[0] = move
	}
	if do := steps[0].Do; do == Move || do == Revert {
		g.home, g.revertible = 1-g.home, do == Move
	}
	if g.faults && g.chance(2) {
		steps = append(steps, pick(g.Rand,
			Step{Do: KillGateway, Who: pick(g.Rand, gatewayNames...)}, Step{Do: FreezeGateway, Who: pick(g.Rand, gatewayNames...)},
			Step{Do: RestartBroker, Who: pick(g.Rand, nodes...)},
		))
	}
	return steps
}

func (g *generator) planClientSteps(asleep map[string]bool) (steps []Step) {
	for _, c := range g.Clients[1:] {
		if g.sleepers && g.chance(3) {
			do := pick(g.Rand, Sleep, Sleep, Die)
			if asleep[c.ID] {
				if do = Wake; !c.Clean && !c.Application {
					do = pick(g.Rand, Wake, Nap, GiveUp)
				}
			}
			asleep[c.ID], steps = do != Wake, append(steps, Step{Do: do, Who: c.ID})
		}
		if c.Application {
			continue
		}
		if !g.chance(3) {
			steps = append(steps, Step{Publish, sender, commandTopic(c.ID)})
		}
		if g.chance(4) {
			steps = append(steps, Step{pick(g.Rand, Retain, Retain, Delete), sender, configTopic(c.ID)})
		}
		if !asleep[c.ID] && g.chance(2) {
			steps = append(steps, Step{Publish, c.ID, upTopic(c.ID)})
		}
	}
	if g.groups {
		steps = append(steps, Step{Publish, sender, groupTopic})
	}
	return steps
}
