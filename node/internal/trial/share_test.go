//go:build integration

package trial

import (
	"cmp"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
)

// answerPackets returns the address of a broker that gives these answers, one for each packet, and then closes.
func answerPackets(t *testing.T, answers ...string) string {
	return serve(t, func(client net.Conn) {
		defer client.Close()
		for _, answer := range answers {
			_, _ = client.Read(make([]byte, 512))
			_, _ = client.Write([]byte(answer))
		}
	})
}

// addCluster stores a cluster whose two independent nodes have the same address.
func addCluster(t *testing.T, tables *fsm.Tables, name fsm.ClusterName, credential, address string) {
	spec := newCluster().Spec
	spec.Channel.Credential, spec.Addresses = credential, map[fsm.NodeName]string{"n0": address, "n1": address}
	nodes := []fsm.NodeChange{{Name: "n0", Address: address, State: fsm.NodeUp}, {Name: "n1", Address: address, State: fsm.NodeUp}}
	for _, command := range []fsm.Command{&fsm.PutCluster{Name: name, Spec: spec}, &fsm.UpdateNodes{Cluster: name, Upsert: nodes}} {
		entry, err := fsm.Encode(command)
		if err != nil {
			t.Fatal(err)
		}
		tables.Apply(&raft.Log{Index: tables.Index() + 1, Type: raft.LogCommand, Data: entry})
	}
}

func TestShareAtBrokers(t *testing.T) {
	const connack = "\x20\x03\x00\x00\x00"
	m := startMosquitto(t, allRights)
	for name, c := range map[string]struct {
		address, credential, cause string
		want                       ShareOutcome
	}{
		"login of the channel": {},
		"own login":            {credential: writeCredential(t, "listener:secret")},
		"wrong password":       {credential: writeCredential(t, "gateway:mistyped"), want: ShareRefused, cause: "user and password"},
		"missing file":         {credential: "file:" + t.TempDir() + "/none", want: ShareRefused, cause: "cannot read the credential"},
		"refused filter":       {address: answerPackets(t, connack, "\x90\x04\x00\x01\x00\x87"), want: ShareRefused, cause: "filter"},
		"closes at SUBSCRIBE":  {address: answerPackets(t, connack, ""), want: ShareRefused, cause: "closed"},
		"no MQTT 5":            {address: hideVersion5(t, m.Address()), want: ShareOnlyReceives, cause: "only receives"},
		"down":                 {address: "127.0.0.1:1", want: ShareUnknown},
	} {
		trial := newTrial(t)
		addCluster(t, trial.Tables, "west", writeCredential(t, "gateway:secret"), cmp.Or(c.address, m.Address()))
		addCluster(t, trial.Tables, "other", "", "127.0.0.1:1")
		share := &fsm.PutSharedTopic{Filter: "devices/#", Clusters: []fsm.ClusterName{"west"}, Credential: c.credential}
		found := trial.TryShare(t.Context(), trial.Tables.Topology(), share)
		if c.want == 0 && len(found) == 0 {
			continue
		}
		if len(found) != 1 || found[0].Outcome != c.want || !strings.Contains(found[0].Cause, c.cause) ||
			!slices.Equal(found[0].Members, []string{"west/n0", "west/n1"}) {
			t.Errorf("%s: %+v", name, found)
		}
	}
}
