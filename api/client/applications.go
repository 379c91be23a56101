package client

import (
	"context"
	"net/http"
	"time"
)

// Application is a client of an application listener that is connected, has a persistent session, or had a failure in
// the last hour.
type Application struct {
	ID       string `json:"id" doc:"Made of listener, user and client identifier; the same on every gateway"`
	ClientID string `json:"client_id" doc:"MQTT client identifier"`
	User     string `json:"user,omitempty" doc:"MQTT user name"`
	Listener string `json:"listener" doc:"Name of the listener"`
	State    string `json:"state" enum:"connected,away,unknown" doc:"unknown: its last gateway did not answer"`

	Persistent bool                   `json:"persistent" doc:"Brokers keep its messages while it is away"`
	Left       *time.Time             `json:"left,omitempty" doc:"When its last connection ended"`
	Expires    *time.Time             `json:"expires,omitempty" doc:"When its session ends, unless it returns"`
	Connection *ApplicationConnection `json:"connection,omitempty"`

	FilterCount int              `json:"filter_count" doc:"Number of its topic filters"`
	LegCount    int              `json:"leg_count" doc:"Clusters and separate nodes that it should hear"`
	MissingLegs int              `json:"missing_legs" doc:"Of these, the ones that it misses"`
	Problem     string           `json:"problem,omitempty" doc:"The first broker that it misses, and why"`
	Filters     []string         `json:"filters,omitempty" doc:"Not in lists. Sorted, and at most the first 1024"`
	Legs        []ApplicationLeg `json:"legs,omitempty" doc:"Not in lists"`

	Clusters []string `json:"clusters,omitempty" doc:"As its listener lists them; * stands for all"`
	Behind   []string `json:"behind,omitempty" doc:"Brokers that may still have queued messages for its connection"`
	Nodes    []string `json:"nodes,omitempty" doc:"cluster/node that has its session, for each cluster whose nodes share sessions"`

	Unacknowledged []string `json:"unacknowledged,omitempty" doc:"Brokers with a message that its connection has yet to acknowledge"`
	Missing        []string `json:"missing,omitempty" doc:"Brokers that its connection misses now"`

	Failures []ApplicationFailure `json:"failures,omitempty" doc:"What did not get through in the last hour, the latest first"`
	Checks   []ApplicationCheck   `json:"checks,omitempty" doc:"With device or topic: whether such a message would reach it now"`
}

// ApplicationCheck is one condition for a device's message to reach an application. Brokers' access rules are not checked.
type ApplicationCheck struct {
	Result string `json:"result" enum:"ok,failed,unknown" doc:"Whether the condition holds"`
	Detail string `json:"detail" doc:"Explanation for people"`
}

// ApplicationFailure counts the messages and filters of an application that did not get through for one reason, at all
// gateways and over all its connections.
//
// Each count has one of these outcomes. The first two raise the alarms `application_refused` and
// `application_dropped`.
//
//   - `refused`: the gateway or a broker did not accept a message or filter. The application was told, unless it
//     sent QoS 0.
//   - `dropped`: a message was taken or acknowledged, and will never arrive.
//   - `flagged`: brokers took a message, but it may miss a receiver.
//
// These are the reasons for a refusal or a drop:
//
//   - `other_topic`: the topic matches no device topic.
//   - `unknown_device`: the topic names a device that has no home.
//   - `cluster_not_listed`: the message belongs to a cluster that the listener does not list.
//   - `broker`: a broker refused it.
//   - `too_large`: the packet exceeds the limit in the cause.
//   - `unavailable`: a broker or gateway did not answer in time.
//   - `overflow`: the application reads QoS 0 messages too slowly.
//   - `memory`: the application was disconnected, because the memory budget was full.
//   - `too_many_filters`: the application has the maximum number of filters.
//   - `not_stored`: the tables did not take the filters of a persistent session.
//   - `bad_filter`, `bad_packet`: it breaks a rule of MQTT, or the filter is too long.
//
// A count stays for an hour after its last event, also when the application has disconnected.
// `turnout application remove` clears it. Clients of one user that send no client identifier share their counts,
// under the last identifier that the gateway assigned.
//
// Each gateway keeps about 500 counts in memory, and loses them when it restarts or is upgraded. When it is full,
// it evicts the oldest count of the user and reason that have the most.
//
// The gateway cannot count what a broker discards without a word. Brokers do that with a forbidden QoS 0 message,
// and often with any forbidden message over MQTT 3.1.1. Mosquitto grants a filter that its ACL file forbids, and
// delivers nothing.
//
// # Flags
//
// These are the reasons for a flag:
//
//   - `unrecorded_key`: under `--other-topics refuse`, a message for a key without a record went only to its future
//     home.
//   - `retained_missed`: a value was published before its device had a record, and the device got another broker.
//   - `retained_copies`: other brokers keep such a value too, as with `--other-topics all` or `least_loaded`. If
//     the device deletes it, applications still get a copy, and so does the device at its next broker.
//   - `retained_at_fallback`: a value or deletion went to a device's fallback or standby, and not to its home.
//
// The flag `unrecorded_key` ends when the key gets a record, unless the gateway had over 250 counts. Each gateway
// remembers about 12 000 values for keys without a record, until it restarts or is upgraded. Values that it has
// forgotten cause neither a flag nor the finding `retained_early`. It does not notice a newer value that goes
// through another gateway.
type ApplicationFailure struct {
	Outcome string    `json:"outcome" enum:"refused,dropped,flagged" doc:"dropped: the message was acknowledged or taken, and will never arrive. flagged: brokers took it, and it may miss a receiver"`
	Reason  string    `json:"reason" doc:"As in turnout_application_refusals_total, or the reason of a flag"`
	Count   uint64    `json:"count" doc:"How often it happened"`
	Last    time.Time `json:"last" doc:"When it last happened"`
	Detail  string    `json:"detail" doc:"Topic or filter of the last one, and the cause"`
	Remedy  string    `json:"remedy,omitempty" doc:"The setting that would accept them"`
}

// ApplicationConnection is the present connection of an application. Its counters start at 0.
type ApplicationConnection struct {
	Gateway     string    `json:"gateway" doc:"Name of the gateway"`
	Remote      string    `json:"remote,omitempty" doc:"Address of the client"`
	Protocol    string    `json:"protocol" doc:"Version of MQTT"`
	Since       time.Time `json:"since" doc:"When it connected"`
	Received    uint64    `json:"received" doc:"Messages to the application"`
	Published   uint64    `json:"published" doc:"Messages from it that went to a broker"`
	Refused     uint64    `json:"refused" doc:"Messages from it that were refused"`
	LastRefusal string    `json:"last_refusal,omitempty" doc:"Why a message was last refused"`
}

// ApplicationLeg is an application's session at one cluster, or at one node where nodes share no messages.
type ApplicationLeg struct {
	Name       string `json:"name" doc:"cluster or cluster/node"`
	Connected  bool   `json:"connected" doc:"The connection to the broker is up"`
	Subscribed bool   `json:"subscribed" doc:"The broker has granted all filters"`
	Problem    string `json:"problem,omitempty" doc:"Why the application misses its messages"`
	Warning    string `json:"warning,omitempty" doc:"What went wrong earlier, such as a lost session"`
}

// ApplicationList has the applications, sorted by client identifier.
type ApplicationList struct {
	Items []Application `json:"items" nullable:"false"`
	Coverage
}

// FilterList is one page of an application's filters, sorted.
type FilterList struct {
	Items      []string `json:"items" nullable:"false" doc:"Topic filters"`
	NextCursor string   `json:"next_cursor,omitempty" doc:"Missing on the last page"`
	Coverage
}

// TopicSettings say where the messages of applications go.
type TopicSettings struct {
	DeviceTopics []string    `json:"device_topics" nullable:"false" doc:"Templates in force; {key} is the device key"`
	Default      bool        `json:"default" doc:"None are set: devices/{key}/# and the command topics apply"`
	OtherTopics  OtherTopics `json:"other_topics"`
}

// OtherTopics says where a message goes whose topic names no device.
type OtherTopics struct {
	Policy  string `json:"policy" enum:"refuse,cluster,all" doc:"Where messages go whose topic names no device"`
	Cluster string `json:"cluster,omitempty" doc:"For policy cluster only"`
}

// Applications lists the applications of all gateways, without their filters and legs.
func (c *Client) Applications(ctx context.Context) (out ApplicationList, err error) {
	return read[ApplicationList](ctx, c, "/v1/applications", nil, nil)
}

// Application returns the application with this [Application.ID].
func (c *Client) Application(ctx context.Context, id string) (out Application, err error) {
	return read[Application](ctx, c, "/v1/applications", []string{id}, nil)
}

// CheckApplication is [Client.Application] with checks for a device key and a topic. Both may be empty.
func (c *Client) CheckApplication(ctx context.Context, id, device, topic string) (Application, error) {
	query := filters(map[string]string{"device": device, "topic": topic}, 0, 0)
	return read[Application](ctx, c, "/v1/applications", []string{id}, query)
}

// ApplicationFilters returns a page of an application's filters. cursor is empty, or the NextCursor of the previous page.
func (c *Client) ApplicationFilters(ctx context.Context, id, cursor string) (FilterList, error) {
	return read[FilterList](ctx, c, "/v1/applications", []string{id, "filters"}, filters(map[string]string{"cursor": cursor}, 0, 0))
}

// RemoveApplication disconnects an application and forgets its subscriptions.
func (c *Client) RemoveApplication(ctx context.Context, id string, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodDelete, "/v1/applications", []string{id}, nil, w)
}
