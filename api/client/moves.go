package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Move is a job that gives many devices another home, at a rate. The leader carries it out; its state is replicated.
type Move struct {
	MoveSpec
	ID       uint64       `json:"id" doc:"Number of the move"`
	Listed   bool         `json:"listed,omitempty" doc:"It is about the devices of a list, which is not repeated here"`
	State    string       `json:"state" enum:"waiting,running,paused,stopped,cancelled,done,reverting,reverted" doc:"waiting: for its window, its next wave or an application. stopped: it stopped itself, see reason"`
	Reason   string       `json:"reason,omitempty" doc:"Why it waits or has stopped"`
	By       string       `json:"by,omitempty" doc:"Name of the token that started it"`
	Started  time.Time    `json:"started" doc:"When it began"`
	Ended    *time.Time   `json:"ended,omitempty" doc:"When it ended"`
	Progress MoveProgress `json:"progress"`
	Version  uint64       `json:"version" doc:"For If-Match; progress does not change it"`

	Sessions *MoveSessions `json:"sessions,omitempty" doc:"Absent if no device of the move has a session that is carried"`

	Reverting bool `json:"reverting,omitempty" doc:"A revert has begun; it may be paused, stopped or over"`
}

// MaxMoveKeys is how many devices the list of a move may have.
const MaxMoveKeys = 1_000_000

// MoveSpec says which devices move, where to and how fast. All given conditions must match.
type MoveSpec struct {
	Kind     string     `json:"kind,omitempty" enum:"move,rebalance" doc:"rebalance gives the nodes of a cluster their share of its devices back. Default: move"`
	From     string     `json:"from,omitempty" doc:"Cluster that the devices are in now. Required unless keys are given"`
	FromNode string     `json:"from_node,omitempty" doc:"Only devices of this node of it"`
	To       string     `json:"to,omitempty" doc:"Cluster that they go to; for a rebalance it is the same as from"`
	Prefix   string     `json:"prefix,omitempty" doc:"Only keys that begin with this"`
	Pattern  string     `json:"pattern,omitempty" doc:"Only keys that match; * stands for any text, and /.../ is a regular expression" example:"pump-*"`
	Percent  float64    `json:"percent,omitempty" exclusiveMinimum:"0" maximum:"100" doc:"Only this share of them, the same devices each time"`
	Keys     []string   `json:"keys,omitempty" doc:"Only these devices, up to 4000; send a longer list to /v1/moves:listed"`
	Rate     uint32     `json:"rate,omitempty" minimum:"1" doc:"Devices a second. Default: 100"`
	Close    string     `json:"close,omitempty" enum:"disconnect,close,next_connect" doc:"What happens to their connections. disconnect (the default) publishes no will; next_connect waits until they connect again by themselves"`
	Waves    []MoveWave `json:"waves,omitempty" doc:"Shares to move one after the other; the rest follows the last"`
	Window   string     `json:"window,omitempty" doc:"Time of day in which it runs, in UTC" example:"22:00-05:00"`
	Arrive   uint32     `json:"arrive_seconds,omitempty" minimum:"1" doc:"Time in which a device that was connected has to arrive at its new home. Default: 60"`
	Force    bool       `json:"force,omitempty" doc:"Do not wait for the subscriptions of persistent applications"`

	PlacedOnly bool `json:"placed_only,omitempty" doc:"Only devices that the policy placed: not assigned or blocked ones, nor those of routing rules"`
}

// MoveWave is a first part of a move, after which it waits to see whether all is well.
type MoveWave struct {
	Percent float64 `json:"percent" doc:"Share of all devices of the move that have moved at the end of this wave"`
	Wait    uint32  `json:"wait_seconds" doc:"Pause after it"`
}

// MoveProgress counts devices.
type MoveProgress struct {
	Total    int `json:"total" doc:"Devices that were selected at the start"`
	Moved    int `json:"moved" doc:"Devices that the target has accepted, and those that were offline when their record changed"`
	Live     int `json:"live" doc:"Devices that were connected when their record changed"`
	Arrived  int `json:"arrived" doc:"Of the live devices, those that have connected to their new home"`
	Missing  int `json:"missing" doc:"Of the live devices, those that did not arrive in time. After a revert began: those that did not return in time"`
	Skipped  int `json:"skipped" doc:"Devices that somebody changed or removed before their turn"`
	Reverted int `json:"reverted,omitempty" doc:"Devices returned by a revert. A connected one counts when its former home has accepted it"`

	Unconfirmed int `json:"unconfirmed,omitempty" doc:"Connected devices whose record changed and that the target has not accepted. With moved, these are all changed records"`
	Pending     int `json:"pending,omitempty" doc:"Connected devices that the move or its revert still expects"`
	Diverted    int `json:"diverted,omitempty" doc:"Connected devices that a rule or an operator sent elsewhere before they arrived"`
	Stayed      int `json:"stayed,omitempty" doc:"At the end: devices that were left alone, because a rule holds them, somebody changed them or their former home is gone"`
	// Unchecked devices may have been connected to a gateway that was cut off.
	Unchecked int `json:"unchecked,omitempty" doc:"Devices that counted as offline while a gateway did not answer"`
	// Remaining is an estimate.
	Remaining uint32 `json:"remaining_seconds,omitempty" doc:"Estimated time to the end"`
}

// MovePlan is the answer to a dry run: what a move would do.
type MovePlan struct {
	Devices   int            `json:"devices" doc:"Records that would change"`
	Connected int            `json:"connected" doc:"Of these, connected devices"`
	Seconds   uint32         `json:"seconds" doc:"Duration at the given rate, without waits"`
	Begins    *time.Time     `json:"begins,omitempty" doc:"When its window opens; absent: it would begin at once"`
	Room      *int           `json:"room,omitempty" doc:"Records that the target can take; absent: no limit"`
	NodesUp   int            `json:"nodes_up" doc:"Nodes of the target that are up and answer a probe"`
	LeftOut   map[string]int `json:"left_out,omitempty" doc:"Devices that match but stay, by reason. pinned: an operator pinned them to a node. rule: a routing rule leads them elsewhere. moving: another move has them. unknown: there is no record. elsewhere: not in the cluster of from. at_target: they are there"`
	Warnings  []string       `json:"warnings,omitempty" doc:"What deserves attention, for people"`
	NewRing   bool           `json:"new_ring,omitempty" doc:"The rebalance switches the cluster to the even hash ring, also if no device moves"`
	Refusal   string         `json:"refusal,omitempty" doc:"Why the move would not start; absent: it would"`
	Coverage

	Assessment *Assessment `json:"assessment,omitempty" doc:"What the move would do to devices and applications. The warnings repeat its findings"`
}

// MoveResult is the answer to the start of a move.
type MoveResult struct {
	WriteResult
	Move *Move     `json:"move,omitempty"`
	Plan *MovePlan `json:"plan,omitempty" doc:"With dry_run"`
}

// MoveList has the moves, newest first.
type MoveList struct {
	Items []Move `json:"items" nullable:"false"`
}

// MissingDevice was connected when it moved and has not arrived at its new home.
type MissingDevice struct {
	Key  string `json:"key" doc:"Device key"`
	Last string `json:"last,omitempty" doc:"Why it was last refused or failed to connect"`
}

// MissingDevices is the answer to a listing of them.
type MissingDevices struct {
	Items []MissingDevice `json:"items" nullable:"false"`
	More  bool            `json:"more" doc:"There are others"`
}

// Moves lists the moves, the newest first.
func (c *Client) Moves(ctx context.Context) (MoveList, error) {
	return read[MoveList](ctx, c, "/v1/moves", nil, nil)
}

// Move returns one move.
func (c *Client) Move(ctx context.Context, id uint64) (Move, error) {
	return read[Move](ctx, c, "/v1/moves", []string{strconv.FormatUint(id, 10)}, nil)
}

// MissingDevices lists devices that were connected when a move changed them, and have not arrived. limit 0 is the gateway's default.
func (c *Client) MissingDevices(ctx context.Context, id uint64, limit int) (MissingDevices, error) {
	v := filters(nil, 0, limit)
	return read[MissingDevices](ctx, c, "/v1/moves", []string{strconv.FormatUint(id, 10), "missing"}, v)
}

// StartMove starts a move. The gateway looks at every device record before.
func (c *Client) StartMove(ctx context.Context, spec MoveSpec, w WriteOptions) (MoveResult, error) {
	return c.startMove(ctx, spec, nil, w.query())
}

// PlanMove says what StartMove would do, and moves nothing.
func (c *Client) PlanMove(ctx context.Context, spec MoveSpec) (MovePlan, error) {
	return plan(c.startMove(ctx, spec, nil, url.Values{"dry_run": {"true"}}))
}

// StartListedMove starts a move of the devices in lines of NDJSON ([DeviceLine]), of which only the keys count. The spec has no keys.
func (c *Client) StartListedMove(ctx context.Context, spec MoveSpec, lines io.Reader, w WriteOptions) (MoveResult, error) {
	return c.startMove(ctx, spec, lines, w.query())
}

// PlanListedMove says what StartListedMove would do, and moves nothing.
func (c *Client) PlanListedMove(ctx context.Context, spec MoveSpec, lines io.Reader) (MovePlan, error) {
	return plan(c.startMove(ctx, spec, lines, url.Values{"dry_run": {"true"}}))
}

func plan(res MoveResult, err error) (MovePlan, error) {
	if err != nil || res.Plan == nil {
		return MovePlan{}, err
	}
	return *res.Plan, nil
}

func (c *Client) startMove(ctx context.Context, spec MoveSpec, lines io.Reader, query url.Values) (MoveResult, error) {
	r := request{method: http.MethodPost, path: "/v1/moves", query: query, body: spec}
	if lines != nil {
		first, err := json.Marshal(spec)
		if err != nil {
			return MoveResult{}, fmt.Errorf("encode request: %w", err)
		}
		r.path, r.body, r.media = "/v1/moves:listed", nil, mediaLines
		r.stream = io.MultiReader(bytes.NewReader(append(first, '\n')), lines)
		return callUnbounded[MoveResult](ctx, c, r)
	}
	return call[MoveResult](ctx, c, r, previewWait)
}

// ForceMove is ChangeMove for resume and revert. The move no longer waits for persistent applications.
func (c *Client) ForceMove(ctx context.Context, id uint64, action string, w WriteOptions) (res WriteResult, err error) {
	r := request{method: http.MethodPost, path: "/v1/moves", query: w.query(), header: w.header()}
	r.segments = []string{strconv.FormatUint(id, 10), action}
	r.query.Set("force", "true")
	return call[WriteResult](ctx, c, r, w.wait())
}

// ChangeMove does to a move what action says: pause, resume, cancel or revert.
func (c *Client) ChangeMove(ctx context.Context, id uint64, action string, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodPost, "/v1/moves", []string{strconv.FormatUint(id, 10), action}, nil, w)
}
