// Package onebroker lets one plain broker judge Turnout. It plays a seeded history of devices and applications twice:
// against one Mosquitto, and against three gateways with several brokers while an operator and faults act. Every
// difference in what the clients saw needs an excuse (excuses.go).
//
// A history has rounds. In a round, clients first connect or leave, and then publish. The operator and the faults act
// at the same time, on Turnout's side only. Both sides settle between rounds, so the plain broker has one right answer.
//
// The package believes only the clients, the brokers and what the operator was told. It knows nothing of Turnout's code.
package onebroker

import (
	"slices"
	"strings"
)

// History is everything that happens in one run. Its JSON replays it.
type History struct {
	Heeds        bool     `json:"heeds,omitempty"`         // the operator takes no step whose dry run finds a risk
	AccessRules  bool     `json:"access_rules,omitempty"`  // brokers confine each device to its own topics and its groups
	BlindChannel bool     `json:"blind_channel,omitempty"` // the gateways' own user may not read the devices' topics
	Broadcast    bool     `json:"broadcast,omitempty"`     // all lasting sessions of devices get a steady stream
	LateCarrying bool     `json:"late_carrying,omitempty"` // the devices connect before carrying is turned on
	Stated       bool     `json:"stated,omitempty"`        // the operator then states their subscriptions
	Uncarried    string   `json:"uncarried,omitempty"`     // a cluster that does not carry sessions
	Shares       bool     `json:"shares,omitempty"`        // the operator shares sharedFilters before the clients connect
	Roles        []Role   `json:"roles,omitempty"`         // for the reader; the clients and steps have them already
	Clients      []Client `json:"clients"`
	Rounds       [][]Step `json:"rounds"`
}

// Client is a device or an application. It connects before the first round, and reconnects while it is awake.
type Client struct {
	ID          string   `json:"id"`
	Application bool     `json:"application,omitempty"`
	Narrow      bool     `json:"narrow,omitempty"` // its listener lists only the first cluster
	Version     byte     `json:"version"`          // 4 is MQTT 3.1.1
	Session     Lifetime `json:"session,omitempty"`
	Subscribes  When     `json:"subscribes,omitempty"`
	Filters     []string `json:"filters,omitempty"`
	AcksLate    bool     `json:"acks_late,omitempty"` // it takes and acknowledges each message after ackDelay
	Impatient   bool     `json:"impatient,omitempty"` // it waits only shortTimeout for the first CONNACK after its sleep
	Acks        Acks     `json:"acks,omitempty"`
	Resends     bool     `json:"resends,omitempty"`     // it repeats unacknowledged messages on its next connection
	Bridge      bool     `json:"bridge,omitempty"`      // it sets bit 0x80 of the protocol level, as a Mosquitto bridge does
	Announces   bool     `json:"announces,omitempty"`   // it retains its status at each connect, and its will replaces that
	SharesWill  bool     `json:"shares_will,omitempty"` // its will goes to a shared topic
}

// Acks says when an application acknowledges a message.
type Acks string

// The habits of real applications.
const (
	AtOnce     Acks = ""
	InBatches  Acks = "in batches" // all open messages, at each flush
	AllButOne  Acks = "all but one"
	AfterReply Acks = "after reply" // when its own reply has a PUBACK
)

// Lifetime says how long a session outlives its connection.
type Lifetime string

// The lifetimes of sessions.
const (
	Lasting  Lifetime = ""
	Clean    Lifetime = "clean"
	Expiring Lifetime = "expiring" // it ends in every sleep
)

// When says at which connections a client subscribes.
type When string

// The habits of real clients.
const (
	WithoutSession When = ""
	Always         When = "always"
	UntilExpiry    When = "until expiry" // like WithoutSession, but it wants nothing once its session has expired
)

// Action is the kind of a step.
type Action string

// Steps of the client in Who, which happen on both sides. A message goes to the topic in What.
const (
	Wake            Action = "wake"
	Sleep           Action = "sleep"
	Die             Action = "die"     // the connection breaks, so the broker publishes the will
	Nap             Action = "nap"     // a sleeping device connects for 200 ms at a time, until the round ends
	GiveUp          Action = "give up" // a sleeping device sends its CONNECT, and leaves before the CONNACK
	Ask             Action = "ask"     // a command waits for the reply of a sleeping device, which then wakes up
	Publish         Action = "publish" // a few numbered messages with QoS 1
	PublishQoS0     Action = "publish with QoS 0"
	PublishExpiring Action = "publish expiring" // one message, which expires while its device sleeps
	Flood           Action = "flood"            // hundreds of numbered messages with QoS 1, at once
	Retain          Action = "retain"
	Delete          Action = "delete" // a retained message
)

// Steps of the operator. They happen only on Turnout's side.
const (
	Move      Action = "move"   // all devices, to the cluster in What
	Revert    Action = "revert" // the latest move
	Assign    Action = "assign" // the device in Who, to the cluster in What
	Rule      Action = "rule"   // the same by a routing rule
	Apply     Action = "apply"  // the same by a fleet file with only that rule
	Drain     Action = "drain"  // a node, until the round ends
	AddNode   Action = "add node"
	Rebalance Action = "rebalance"
	Remove    Action = "remove node" // after a drain
	Prune     Action = "prune node"  // by a fleet file that lacks it
	Retire    Action = "retire node" // drain it, stop its broker for good, and remove it
	Evacuate  Action = "evacuate"    // move all devices out of the cluster in What, and remove it
	Confine   Action = "confine"     // messages to groups go only to the cluster in What
	Dismiss   Action = "dismiss"     // remove the application in Who. At the plain broker, it goes on taking its share
	Reapply   Action = "reapply"     // the fleet file as it was exported
	Reload    Action = "reload"      // a backup, and its restore at once
	Backup    Action = "backup"
	Restore   Action = "restore"
	Upgrade   Action = "upgrade"
)

// Parts of the operator's steps. No history names them.
const (
	remedy        Action = "apply a remedy"
	undrain       Action = "undrain"
	removeStopped Action = "remove a stopped node"
	harmlessCheck Action = "find nothing in a harmless change"
)

// Faults. They happen only on Turnout's side.
const (
	KillGateway   Action = "kill gateway" // until the round ends
	FreezeGateway Action = "freeze gateway"
	StallGateway  Action = "stall gateway" // a long freeze
	CutGateway    Action = "cut gateway"   // from the peer ports of the others
	FreezeBroker  Action = "freeze broker"
	RestartBroker Action = "restart broker" // with its sessions
	StopBroker    Action = "stop broker"    // the same after a long outage
	EmptyBroker   Action = "empty broker"   // a restart without persistence
	Impersonate   Action = "impersonate"    // a login that only the second cluster knows uses a sleeping device's client ID
)

var (
	connectionSteps = []Action{Wake, Sleep, Die, Nap, GiveUp, Ask}
	publishSteps    = []Action{Publish, PublishQoS0, PublishExpiring, Flood, Retain, Delete}
	removals        = []Action{Remove, Prune, Retire, Evacuate, Restore} // they can take a broker out of the tables
	operatorSteps   = append([]Action{
		Move, Revert, Assign, Rule, Apply, Drain, AddNode, Rebalance,
		Confine, Dismiss, Reapply, Reload, Backup, Upgrade,
	}, removals...)
	gatewayFaults = []Action{KillGateway, FreezeGateway, StallGateway, CutGateway}
	brokerFaults  = []Action{FreezeBroker, RestartBroker, StopBroker, EmptyBroker}
)

// Step is one thing that somebody does in a round. A step that makes no sense at its place does nothing.
type Step struct {
	Do    Action `json:"do"`
	Who   string `json:"who,omitempty"` // a client, gateway or broker node
	What  string `json:"what,omitempty"`
	After int    `json:"after,omitempty"` // milliseconds into the round
	Late  bool   `json:"late,omitempty"`  // the operator waits until the clients have connected or left
}

// The fleet of every history. New devices go to the first cluster. The first letter of a node names its cluster.
var (
	clusters     = []string{"west", "east"}
	gatewayNames = []string{"gw-1", "gw-2", "gw-3"}
)

const (
	spareNode  = "w3"      // AddNode adds it
	sender     = "backend" // the application that publishes; it never sleeps
	pool       = "pool"    // the $share group
	inspector  = "inspector"
	lastWorker = "worker-2"
	billing    = "billing"
	shop       = "shop" // it sends requests to the service
	hub        = "hub"  // like the inspector, for the status of devices

	groupTopic     = "groups/all"
	broadcastTopic = "groups/time"
	requestTopic   = "services/requests"
	answerTopic    = "services/answers"
	unseenTopic    = "devices/meter-99/commands" // that device never connects

	// The last levels of a device's topics. Each flood has its own.
	readingsLeaf = "readings"
	eventsLeaf   = "events"
	imagesLeaf   = "images"
	statusLeaf   = "status"
)

func findCluster(node string) string {
	return clusters[slices.IndexFunc(clusters, func(cluster string) bool { return cluster[0] == node[0] })]
}

func findOtherCluster(cluster string) string { return clusters[1-slices.Index(clusters, cluster)] }

func deviceTopic(device, leaf string) string { return "devices/" + device + "/" + leaf }

func hasLeaf(topic, leaf string) bool { return topic == deviceTopic(findOwner(topic), leaf) }

// serialTopic belongs to one device, but lacks its key.
func serialTopic(device string) string { return "serials/sn" + strings.TrimPrefix(device, "meter-") }

// findOwner returns the device that a topic belongs to, or "".
func findOwner(topic string) string {
	if serial, ok := strings.CutPrefix(topic, "serials/sn"); ok {
		return "meter-" + serial
	}
	if device, ok := strings.CutPrefix(topic, willPrefix); ok {
		return device
	}
	if levels := strings.Split(topic, "/"); levels[0] == "devices" {
		return levels[1]
	}
	return ""
}

func (c *Client) isInPool() bool {
	return slices.ContainsFunc(c.Filters, func(f string) bool { return strings.HasPrefix(f, "$share/") })
}

// findClient returns the zero value for the pool, the inspector and the hub.
func (h *History) findClient(id string) Client {
	if i := slices.IndexFunc(h.Clients, func(c Client) bool { return c.ID == id }); i >= 0 {
		return h.Clients[i]
	}
	return Client{}
}

func (h *History) has(actions ...Action) bool {
	return len(selectSteps(slices.Concat(h.Rounds...), actions...)) > 0
}

func (h *History) hasHub() bool {
	return slices.ContainsFunc(h.Clients, func(c Client) bool { return c.Announces })
}

func selectSteps(steps []Step, actions ...Action) []Step {
	return slices.DeleteFunc(slices.Clone(steps), func(s Step) bool { return !slices.Contains(actions, s.Do) })
}
