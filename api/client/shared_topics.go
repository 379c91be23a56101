package client

import "time"

// SharedTopic is a topic filter whose messages cross between brokers.
type SharedTopic struct {
	Filter     string              `json:"filter" doc:"Topic filter"`
	Clusters   []string            `json:"clusters" nullable:"false" doc:"Names of the clusters that it joins, or * for all"`
	Credential string              `json:"credential,omitempty" doc:"Reference to the login at the brokers; default: that of each cluster's channel"`
	State      string              `json:"state" enum:"starting,running,degraded,stopped,unknown" doc:"Whether messages cross"`
	Problem    string              `json:"problem,omitempty" doc:"Why it is not running as it should"`
	Gateway    string              `json:"gateway,omitempty" doc:"Name of the gateway that copies its messages"`
	Members    []SharedTopicMember `json:"members" nullable:"false"`
}

// SharedTopicMember is one broker of a shared topic: a cluster, or a node of a cluster whose nodes share nothing.
type SharedTopicMember struct {
	Name      string     `json:"name" doc:"Name of the cluster or node"`
	Connected bool       `json:"connected" doc:"The connection to the broker is up"`
	Received  uint64     `json:"received" doc:"Messages from this broker since the gateway took the topic"`
	Sent      uint64     `json:"sent" doc:"Messages to this broker since the gateway took the topic"`
	Missed    uint64     `json:"missed" doc:"Messages of other members that this broker did not get"`
	Dropped   uint64     `json:"dropped" doc:"Messages that this broker dropped before a gateway fetched them, as far as is known"`
	Problem   string     `json:"problem,omitempty" doc:"Why messages do not cross here now"`
	Warning   string     `json:"warning,omitempty" doc:"What deserves attention, for people"`
	Loss      string     `json:"loss,omitempty" doc:"How messages were last lost here"`
	LossTime  *time.Time `json:"loss_time,omitempty" doc:"When messages were last lost here"`
}

// SharedTopicList has all shared topics, sorted by filter.
type SharedTopicList struct {
	Items []SharedTopic `json:"items" nullable:"false"`
	Coverage
}
