package client

import (
	"context"
	"net/url"
)

// ExplainNode is one node that a device would be tried on, in order.
type ExplainNode struct {
	Name     string `json:"name" doc:"Name of the node"`
	Address  string `json:"address" doc:"Address of the node"`
	State    string `json:"state" doc:"State of the node"`
	Draining bool   `json:"draining,omitempty" doc:"The node is being drained"`
	Reason   string `json:"reason" doc:"Why it is on the list at this place: pin, rule, binding or ring"`
	Problem  string `json:"problem,omitempty" doc:"Why this gateway could not use the node for the last device that it sent there"`
}

// Explanation says where a gateway would send a device now, and why.
type Explanation struct {
	Key        string        `json:"key" doc:"Device key"`
	DerivedKey *string       `json:"derived_key,omitempty" doc:"Key that the identity template makes of the synthetic CONNECT"`
	Verdict    string        `json:"verdict" doc:"route or refuse; unknown if the answer is outside the clusters of a limited token"`
	Reason     string        `json:"reason" doc:"What decided: blocked, assigned, placed, policy, unknown, no_node ..."`
	Detail     string        `json:"detail,omitempty" doc:"How it was decided, in sentences"`
	Steps      []string      `json:"steps,omitempty" doc:"The sentences of detail"`
	Cluster    string        `json:"cluster,omitempty" doc:"Name of the cluster"`
	Rule       string        `json:"rule,omitempty" doc:"The routing rule that matches"`
	Skipped    []SkippedRule `json:"skipped_rules,omitempty" doc:"Rules ahead of it, or all rules if none matches"`
	Nodes      []ExplainNode `json:"nodes" nullable:"false" doc:"Nodes in the order they would be tried"`
	Recorded   bool          `json:"recorded" doc:"The device has a record"`
	WouldBind  bool          `json:"would_bind" doc:"A successful CONNECT would write a binding"`
	Index      uint64        `json:"index" doc:"Index of the tables that the explanation was made from"`
	Moves      *DeviceMoves  `json:"moves,omitempty" doc:"The moves that took the device"`
}

// SkippedRule is a routing rule that does not apply to the device.
type SkippedRule struct {
	Name    string `json:"name" doc:"Name of the rule"`
	Fact    string `json:"fact" doc:"What does not match, such as client ID"`
	Unknown bool   `json:"unknown,omitempty" doc:"The request does not say this about the device, so the rule may match when it connects"`
}

// ExplainQuery describes a synthetic CONNECT for Client.Explain. Nil fields are not part of it.
type ExplainQuery struct {
	ClientID *string
	Username *string
	// CertificateCN is the common name of the device's certificate.
	CertificateCN *string
	// The connection behind the CONNECT, for routing rules.
	Listener, ServerName *string
	Source               *string // IP address
	Protocol             *string // "3.1", "3.1.1" or "5.0"
}

// Explain asks where a gateway would send the device now, optionally for a synthetic CONNECT.
func (c *Client) Explain(ctx context.Context, key string, q ExplainQuery) (Explanation, error) {
	v := url.Values{}
	for name, value := range map[string]*string{
		"client_id": q.ClientID, "username": q.Username, "certificate_cn": q.CertificateCN, "listener": q.Listener, "server_name": q.ServerName, "source": q.Source,
		"protocol": q.Protocol,
	} {
		if value != nil {
			v.Set(name, *value)
		}
	}
	return read[Explanation](ctx, c, "/v1/devices", []string{key, "route"}, v)
}
