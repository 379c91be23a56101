package assess

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func TestWhichLoginsOfSharedTopicsAreTried(t *testing.T) {
	newLogin := func(s *fsm.ClusterSpec) { s.Channel.Credential = "env:OTHER" }
	withURL := func(s *fsm.ClusterSpec) { s.Driver, s.ManagementURLs = fsm.DriverEMQX, []string{"http://n1:18083"} }
	for name, tc := range map[string]struct {
		cluster      fsm.ClusterName
		edit         func(*fsm.ClusterSpec)
		filter, want string
	}{
		"a new topic":        {"", nil, "c", "c at 3 blocks;"},
		"a new cluster":      {"north", withNodes("n1"), "", "a at 1;"},
		"a cluster by URL":   {"north", withURL, "", "a at 1;"},
		"both in one file":   {"north", withURL, "c", "a at 1;c at 4 blocks;"},
		"another credential": {"west", newLogin, "", "a at 2;b at 2;"},
		"TLS":                {"east", func(s *fsm.ClusterSpec) { s.TLS = &fsm.UpstreamTLS{} }, "", "a at 1;"},
		"another weight":     {"west", func(s *fsm.ClusterSpec) { s.Weight = 7 }, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			for _, c := range []fsm.Command{share("a"), share("b", "west"), share("stopped"), &fsm.NoteSharedTopic{ID: 3, Stop: "loop"}} {
				w.Write(c)
			}
			w.assessor.o.TryShare = func(_ context.Context, topo *fsm.Topology, s *fsm.PutSharedTopic) []client.Finding {
				return []client.Finding{{Kind: "refused", Blocks: true, Message: fmt.Sprint(s.Filter, " at ", len(topo.LegsOf(s.Clusters)))}}
			}
			w.assessor.o.Discover = func(context.Context, fsm.ClusterSpec) []fsm.NodeChange {
				return []fsm.NodeChange{{Name: "emqx@n1", Address: "n1:1883", State: fsm.NodeUp}}
			}
			var commands []fsm.Command
			if tc.edit != nil {
				commands = append(commands, w.putCluster(tc.cluster, tc.edit))
			}
			if tc.filter != "" {
				commands = append(commands, share(tc.filter))
			}
			for _, dryRun := range []bool{true, false} {
				found, err := w.assessor.AssessCommands(t.Context(), commands, dryRun)
				if err != nil {
					t.Fatal(err)
				}
				var got strings.Builder
				for _, f := range found.Findings {
					if f.Kind == "refused" {
						got.WriteString(f.Message + map[bool]string{true: " blocks;", false: ";"}[f.Blocks])
					}
				}
				if got.String() != tc.want {
					t.Errorf("dry run %t: %q, want %q", dryRun, got.String(), tc.want)
				}
			}
		})
	}
}
