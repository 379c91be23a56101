package upgrade

import "encoding/json"

// The versions of the protocol that this release speaks. Adding a JSON field needs no new version.
const (
	oldestVersion = 1
	newestVersion = 1
)

// Flag, on the command line of serve, says that descriptor 3 leads to the old process. A release that cannot take
// over rejects it before it touches anything.
const Flag = "take-over"

const channelDescriptor = 3

// Requests of the old process, in their order.
const (
	askHello  = "hello"  // hello; the reply is a welcome
	askSocket = "socket" // socketLabel and a listening socket
	askParent = "parent" // the socket that leads to the process which keeps the PID
	askCheck  = "check"  // Gateway; the reply has the terms for sessions
	askLoad   = "load"   // state, and a socket for the parts of the gateway
	askServe  = "serve"
	askBatch  = "batch" // frozen sessions and their sockets
	askGo     = "go"    // the last batch belongs to the successor
	askCommit = "commit"

	// At any time after askCheck.
	askPing = "ping"
	askStop = "stop"
)

// Replies of the successor.
const (
	replyOK       = "ok"
	replyError    = "error"    // a text for people
	replyProgress = "progress" // restarts the timeout; another reply follows
)

type hello struct {
	Oldest  int    `json:"oldest"`
	Newest  int    `json:"newest"`
	Program string `json:"program"`
}

type welcome struct {
	Version int    `json:"version"`
	Release string `json:"release"`
	PID     int    `json:"pid"`
}

// apiMoved is the reply to askServe if the successor does not use the old socket of the admin API.
const apiMoved = "api-moved"

// Gateway describes the running gateway to its successor.
type Gateway struct {
	DataDir  string `json:"data_dir"`
	Level    uint32 `json:"level"` // the feature level in force
	Sessions int    `json:"sessions"`
	// As configured, which may be port 0.
	APIAddress    string `json:"api_address"`
	PeerAddress   string `json:"peer_address"`
	GossipAddress string `json:"gossip_address"`
}

// Refusal is an error that the successor has reported. It still runs, and answers further requests.
type Refusal string

func (r Refusal) Error() string { return "the new process refused: " + string(r) }

func encodeJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("every message has a JSON form")
	}
	return b
}
