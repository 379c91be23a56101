package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// maxShownFailures is the number of nodes with problems that status lists.
const maxShownFailures = 10

func (a *app) statusCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "status", Short: "Show the state of one gateway and the health of the installation", Args: cobra.NoArgs,
		Long: `Show the state of one gateway. The line "fleet" has the health of all gateways and clusters, followed by
each problem, the alarms that it causes, and what to do. "sessions" counts this gateway's connections.

Two gateways whose tables have the same index must show the same checksum; the leader compares them each
minute. "provisional" means that the gateway uses the tables from its disk, because no leader has answered
since its start.`,
	}
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		s, err := cl.Status(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(s)
		}
		leader := s.Leader
		switch leader {
		case "":
			leader = "none; writes wait for one"
		case s.ID:
			leader = "this gateway"
		default:
			leader = cells(gatewayNames(ctx, cl, []string{leader}))
		}
		fields := []field{
			{"name", s.Name}, {"id", s.ID}, {"release", s.Release}, {"state", s.State}, {"leader", leader},
			{"term", number(s.Raft.Term)}, {"members", counted(s.Raft.Voters, "voter") + ", " + counted(s.Raft.Nonvoters, "non-voter")},
			{"last contact", lastContact(s.Raft.LastContactSeconds)}, {"commit index", number(s.Raft.CommitIndex)}, {"applied index", number(s.Raft.AppliedIndex)},
			{"tables", fmt.Sprintf("index %d, checksum %s", s.Index, s.Checksum)}, {"halted", s.Halted},
			{"clusters", number(s.Clusters)}, {"devices", number(s.Devices)}, {"sessions", counted(s.Sessions, "device") + " connected here"}, {"features", fmt.Sprintf("level %d", s.Features)}, {"disk", diskUse(s.Disk)},
			{"socket I/O", describeIO(s.IO, s.IOReason)}, {"ready", readiness(s.NotReady)},
		}
		if s.Provisional {
			fields = append(fields, field{"provisional", "the tables may be out of date, because no leader has answered since the start"})
		}
		h, err := cl.FleetHealth(ctx)
		if err == nil {
			return a.printFields(append(fields, describeFleet(h, maxShownFailures)...))
		}
		// A gateway of an older release has no verdict.
		for _, alarm := range s.Alarms {
			fields = append(fields, alarmFields("alarm", alarm)...)
		}
		fields = append(fields, alarmsElsewhere(ctx, cl, s)...)
		for i, f := range s.NodeFailures {
			if i == maxShownFailures {
				fields = append(fields, field{"node problems", fmt.Sprintf("%d more; turnout cluster show NAME lists them", len(s.NodeFailures)-i)})
				break
			}
			fields = append(fields, field{"node problem", fmt.Sprintf("%s of %s: %s", cell(f.Node), cell(f.Cluster), f.Text)})
		}
		return a.printFields(fields)
	})
}

// counted writes a number of things whose name has a plain plural.
func counted(n int, name string) string {
	if n == 1 {
		return "1 " + name
	}
	return fmt.Sprintf("%d %ss", n, name)
}

func lastContact(seconds float64) string {
	if seconds < 0 {
		return "never"
	}
	return fmt.Sprintf("%.3g s ago", seconds)
}

func describeIO(engine, reason string) string {
	if reason == "" {
		return engine
	}
	return engine + " (" + reason + ")"
}

// readiness is whether the gateway should get devices.
func readiness(notReady []string) string {
	if len(notReady) == 0 {
		return "yes"
	}
	return "no: " + strings.Join(notReady, "; ")
}

// diskUse is the room on the file system of data_dir, empty when it is not known.
func diskUse(d *client.DiskUse) string {
	if d == nil || d.SizeBytes <= 0 {
		return ""
	}
	return fmt.Sprintf("%.1f of %.1f GB free (%.0f%%)", float64(d.FreeBytes)/1e9, float64(d.SizeBytes)/1e9, 100*float64(d.FreeBytes)/float64(d.SizeBytes))
}
