// Package offenders joins what each gateway knows about devices that misbehave. It lists the devices above their limits,
// and raises the alarm for two devices that fight over one client ID. It only reports: no gateway can tell which of the
// two is the rightful one. Gateways ask each other only while one of them has a suspect, or for a list.
package offenders

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy"
)

// maxAddresses is how many addresses of one device a report names.
const maxAddresses = 4

var listCall = rpc.Method[struct{}, listReply]{Name: "offenders-list"}

type listReply struct {
	Episodes []episode `cbor:"1,keyasint,omitempty"`
}

type device struct {
	Key      fsm.DeviceKey `cbor:"1,keyasint,omitempty"`
	ClientID string        `cbor:"2,keyasint,omitempty"`
	Cluster  fsm.ClusterID `cbor:"3,keyasint,omitempty"`
	IDTail   uint64        `cbor:"4,keyasint,omitempty"` // see session.Info
}

// episode is a time in which one device was above one limit.
type episode struct {
	Device    device   `cbor:"1,keyasint"`
	Limit     string   `cbor:"2,keyasint"`
	Action    string   `cbor:"3,keyasint"`
	Count     uint64   `cbor:"4,keyasint"`
	Seconds   int      `cbor:"5,keyasint"`
	First     int64    `cbor:"6,keyasint"` // Unix time in seconds
	Last      int64    `cbor:"7,keyasint"`
	Addresses []string `cbor:"8,keyasint"`
}

// Service answers the other gateways and the admin API.
type Service struct {
	gateways *rpc.Gateways
	local    *proxy.DeviceGuards
}

// New returns a Service, and adds its calls to mux.
func New(gateways *rpc.Gateways, local *proxy.DeviceGuards, mux rpc.Mux) *Service {
	s := &Service{gateways, local}
	listCall.Serve(mux, s.answerList)
	suspectsCall.Serve(mux, s.answerSuspects)
	return s
}

// newDevice mends a client ID that is not UTF-8, which CBOR would refuse.
func newDevice(key fsm.DeviceKey, clientID string, idTail uint64, cluster fsm.ClusterID) device {
	return device{fsm.DeviceKey(strings.ToValidUTF8(string(key), "\uFFFD")), strings.ToValidUTF8(clientID, "\uFFFD"), cluster, idTail}
}

func (s *Service) answerList(context.Context, struct{}) (out listReply, _ error) {
	for _, o := range s.local.Offenders.List(time.Now()) {
		out.Episodes = append(out.Episodes, episode{
			Device: newDevice(o.Key, o.ClientID, o.IDTail, o.Cluster), Limit: string(o.Kind), Action: string(o.Action),
			Count: o.Count, Seconds: o.Seconds, First: o.First.Unix(), Last: o.Last.Unix(),
			Addresses: []string{o.Remote.Addr().Unmap().String()},
		})
	}
	return out, nil
}

// ListOffenders returns the worst devices of all gateways. cluster may be 0 for all.
func (s *Service) ListOffenders(ctx context.Context, cluster fsm.ClusterID, limit int) client.OffenderList {
	answers, missing := listCall.AskAll(ctx, s.gateways, struct{}{})
	var all []episode
	var answering []fsm.GatewayID
	for _, a := range answers {
		all, answering = append(all, a.Reply.Episodes...), append(answering, a.Gateway)
	}
	fights, silent := s.gatherFights(ctx, answering)
	for _, f := range fights {
		all = append(all, f.episode)
	}
	all = mergeEpisodes(slices.DeleteFunc(all, func(e episode) bool { return cluster != 0 && e.Device.Cluster != cluster }))
	out := client.OffenderList{Items: []client.Offender{}, Total: len(all), Coverage: rpc.Coverage(append(missing, silent...))}
	for _, e := range all[:min(len(all), limit)] {
		out.Items = append(out.Items, client.Offender{
			Key: string(e.Device.Key), ClientID: e.Device.ClientID, Cluster: s.nameCluster(e.Device.Cluster), Limit: e.Limit,
			Action: e.Action, Count: e.Count, Seconds: e.Seconds, Addresses: e.Addresses,
			First: time.Unix(e.First, 0).UTC(), Last: time.Unix(e.Last, 0).UTC(),
		})
	}
	return out
}

func (s *Service) nameCluster(id fsm.ClusterID) string {
	if c := s.gateways.Tables.Topology().ClusterByID(id); c != nil {
		return string(c.Name)
	}
	return ""
}

// mergeEpisodes adds up what several gateways have seen of one device, and puts the worst first.
func mergeEpisodes(all []episode) (merged []episode) {
	type identity struct {
		device
		limit, action string
	}
	slices.SortFunc(all, func(a, b episode) int { return cmp.Compare(b.Last, a.Last) })
	places := map[identity]int{}
	for _, e := range all {
		id := identity{e.Device, e.Limit, e.Action}
		if id.Key != "" {
			id.ClientID, id.IDTail = "", 0
		}
		at, known := places[id]
		if !known {
			places[id], merged = len(merged), append(merged, e)
			continue
		}
		m := &merged[at]
		m.Count, m.First = m.Count+e.Count, min(m.First, e.First)
		m.Seconds = min(m.Seconds+e.Seconds, int(m.Last-m.First)+1)
		m.addAddresses(e.Addresses...)
	}
	slices.SortFunc(merged, func(a, b episode) int {
		return cmp.Or(b.Seconds-a.Seconds, cmp.Compare(b.Count, a.Count), cmp.Compare(a.Device.Key, b.Device.Key))
	})
	return merged
}

func (e *episode) addAddresses(addresses ...string) {
	for _, a := range addresses {
		if len(e.Addresses) < maxAddresses && !slices.Contains(e.Addresses, a) {
			e.Addresses = append(e.Addresses, a)
		}
	}
	slices.Sort(e.Addresses)
}
