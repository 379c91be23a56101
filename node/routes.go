package node

import (
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// router explains routes to the admin API in its JSON types. It implements api.Router.
type router struct {
	gateway *proxy.Gateway
	tables  *fsm.Tables
}

// Explain implements api.Router.
func (r router) Explain(key fsm.DeviceKey, connect client.ExplainQuery) client.Explanation {
	ask := route.ExplainRequest{Key: key}
	if connect.ClientID != nil || connect.Username != nil || connect.CertificateCN != nil {
		ask.Connect = &route.SyntheticConnect{Username: connect.Username, ClientID: clientIDIn(key, r.tables.Topology().Settings.Identity)}
		if connect.ClientID != nil {
			ask.Connect.ClientID = *connect.ClientID
		}
		if connect.CertificateCN != nil {
			ask.Connect.Certificate = proxy.CertificateNamed(*connect.CertificateCN)
		}
	}
	ask.From = originIn(&connect)
	index := r.tables.Index() // read first, so that the decision is at least as new
	e := r.gateway.Explain(ask)
	_, recorded := r.tables.Device(e.Key)
	out := client.Explanation{
		Key: string(key), Verdict: "route", Reason: e.ClusterBy, Detail: strings.Join(e.Steps, " "), Steps: e.Steps, Cluster: string(e.Cluster),
		Nodes: make([]client.ExplainNode, len(e.Candidates)), Recorded: recorded, WouldBind: e.Records, Index: index,
		Rule: string(e.Rule),
	}
	for _, s := range e.Skipped {
		out.Skipped = append(out.Skipped, client.SkippedRule{Name: string(s.Name), Fact: s.Fact, Unknown: s.Unknown})
	}
	if e.Refused != "" {
		out.Verdict, out.Reason = "refuse", string(e.Refused)
	}
	if ask.Connect != nil {
		out.DerivedKey = (*string)(&e.Key)
	}
	for i, c := range e.Candidates {
		out.Nodes[i] = client.ExplainNode{Name: string(c.Name), Address: c.Address, State: c.State.String(), Draining: c.Draining, Reason: c.By, Problem: c.Problem}
	}
	return out
}

// anyKey stands for no device key where a CONNECT is described.
const anyKey = "-"

// clientIDIn returns the client identifier in a device key, so that a CONNECT that is described by its user name alone is one of this device.
func clientIDIn(key fsm.DeviceKey, identity string) string {
	id, err := route.ParseIdentity(identity)
	if err != nil || key == anyKey {
		return ""
	}
	p, _ := id.Parts(key)
	return p.ClientID
}

func checkIdentity(template string) error {
	_, err := route.ParseIdentity(template)
	return err
}
