package node

import (
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/event"
)

// gateways tells the admin API what this gateway knows about itself and the others. It implements api.Gateways.
type gateways struct {
	tables   *fsm.Tables
	status   func() peer.Status
	notReady func() []string
	failures func() []client.NodeFailure
	release  string
	sessions func() int // of this gateway
	engine   func() event.Engine
}

// ListGateways implements api.Gateways.
func (g gateways) ListGateways() []client.Gateway {
	rows, s := g.tables.Topology().Gateways, g.status()
	out := make([]client.Gateway, len(rows))
	zone := peer.FindQuorumZone(g.tables.Topology(), s.Servers)
	for i, row := range rows {
		out[i] = client.Gateway{
			ID: string(row.ID), Name: row.Name, Zone: row.Zone, PeerAddress: row.PeerAddress, APIAddress: row.APIAddress, Release: row.Release,
			Role: "none", Leader: row.ID == s.Leader, Liveness: "unknown", Self: row.ID == s.ID, Version: row.Version,
		}
		for _, server := range s.Servers {
			if server.ID == row.ID {
				out[i].Role = role(server)
			}
		}
		if out[i].Role == "voter" && row.Zone == zone.Name {
			out[i].Warning = zone.Warning()
		}
		for _, m := range s.Members {
			if m.ID == row.ID {
				out[i].Liveness, out[i].Draining = liveness(m), m.Alive && m.Draining
			}
		}
	}
	return out
}

func role(s peer.Server) string {
	if s.Voter {
		return "voter"
	}
	return "nonvoter"
}

func liveness(m peer.Member) string {
	if m.Alive {
		return "alive"
	}
	return "failed"
}

// Status implements api.Gateways.
func (g gateways) Status() client.Status {
	t, topo, s := g.tables.Status(), g.tables.Topology(), g.status()
	out := client.Status{
		ID: string(s.ID), Name: s.Name, Leader: string(s.Leader), State: string(s.State), Release: g.release,
		Index: t.Checksum.Index, Checksum: t.Checksum.String(), Devices: t.Devices, Clusters: len(topo.Clusters), Features: uint32(topo.Features),
		NotReady: g.notReady(), Provisional: s.Provisional, NodeFailures: g.failures(), Sessions: g.sessions(),
		Raft: client.RaftStatus{
			State: string(s.State), Term: s.Term, CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, LastContactSeconds: s.LastContact.Seconds(),
		},
	}
	for _, server := range s.Servers {
		if server.Voter {
			out.Raft.Voters++
		} else {
			out.Raft.Nonvoters++
		}
	}
	for _, a := range s.Alarms {
		out.Alarms = append(out.Alarms, client.Alarm{Name: a.Name, Text: a.Text, Remedy: a.Remedy()})
	}
	engine := g.engine()
	out.IO, out.IOReason = engine.Name, engine.Reason
	if s.Disk.Size > 0 {
		out.Disk = &client.DiskUse{FreeBytes: s.Disk.Free, SizeBytes: s.Disk.Size}
	}
	if t.Halted != nil {
		out.Halted = "the log contains an entry from a later release; upgrade this gateway"
	}
	return out
}
