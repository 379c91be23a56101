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
	for name, tc := range map[string]struct {
		cluster       fsm.ClusterName
		edit          func(*fsm.ClusterSpec)
		filter        string
		dryRun, write string
	}{
		"a new topic":        {filter: "c", dryRun: "c at 3 blocks;", write: "c at 3 blocks;"},
		"a new cluster":      {cluster: "north", edit: withNodes("n1"), dryRun: "a at 1;"},
		"both in one file":   {"north", withNodes("n1"), "c", "a at 1;c at 4 blocks;", "c at 4 blocks;"},
		"another credential": {cluster: "west", edit: newLogin, dryRun: "a at 2;b at 2;"},
		"TLS":                {cluster: "east", edit: func(s *fsm.ClusterSpec) { s.TLS = &fsm.UpstreamTLS{} }, dryRun: "a at 1;"},
		"another weight":     {cluster: "west", edit: func(s *fsm.ClusterSpec) { s.Weight = 7 }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			for _, c := range []fsm.Command{share("a"), share("b", "west"), share("stopped"), &fsm.NoteSharedTopic{ID: 3, Stop: "loop"}} {
				w.Write(c)
			}
			w.assessor.o.TryShare = func(_ context.Context, topo *fsm.Topology, s *fsm.PutSharedTopic) []client.Finding {
				return []client.Finding{{Kind: "refused", Blocks: true, Message: fmt.Sprint(s.Filter, " at ", len(topo.LegsOf(s.Clusters)))}}
			}
			var commands []fsm.Command
			if tc.edit != nil {
				commands = append(commands, w.putCluster(tc.cluster, tc.edit))
			}
			if tc.filter != "" {
				commands = append(commands, share(tc.filter))
			}
			for dryRun, want := range map[bool]string{true: tc.dryRun, false: tc.write} {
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
				if got.String() != want {
					t.Errorf("dry run %t: %q, want %q", dryRun, got.String(), want)
				}
			}
		})
	}
}
