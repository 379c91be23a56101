package history

import "time"

// OfflineAfter is webhook.offline_after of the gateways.
const OfflineAfter = 3 * time.Second

// What gateways report. Call is when a gateway was asked, and Gateway is its name.
const (
	SessionList Kind = "session-list" // Rows: Name is the device. Lagging names the gateways that did not answer
	NodeList    Kind = "node-list"    // Rows: Cluster, Node and State
	AlarmList   Kind = "alarm-list"   // Rows: Name, Gateway and Text. Lagging as above
	Command     Kind = "command"      // Name is its ID, Text its outcome, and Node where it went
	MoveReport  Kind = "move-report"  // Moves counts the Targets that went to Cluster; Name is the state of the move
	// Webhook is an event at the receiver. Name is its type, Call its time, Gateway the address of the sender, and
	// Targets and GatewayID the gateway that it is about.
	Webhook Kind = "webhook"
)

// The types of webhook events.
const (
	DeviceOnline  = "turnout.device.online"
	DeviceOffline = "turnout.device.offline"
	GatewayLost   = "turnout.gateway.lost"
	GatewayReset  = "turnout.gateway.reset" // sessions of the gateway from before Call are gone
)

// Row is one entry of a list that a gateway returned.
type Row struct {
	Name    string `json:"name,omitempty"`
	Gateway string `json:"gateway,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	Node    string `json:"node,omitempty"`
	State   string `json:"state,omitempty"`
	Text    string `json:"text,omitempty"`
}

// MoveCounts is what a move or its revert claims in the end.
type MoveCounts struct {
	Moved   int `json:"moved"` // or returned
	Arrived int `json:"arrived"`
	Missing int `json:"missing"`
}
