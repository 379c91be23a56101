package proxy

import (
	"bytes"
	"io"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A device stays connected while its record lacks a fingerprint. A second tenant with its key must not take the record.
func TestConnectedDeviceKeepsItsOldRecord(t *testing.T) {
	for _, restore := range []bool{false, true} {
		w, _ := oneCluster(t, testConfig())
		w.AddCluster("east", 0, newBroker(t, "e1").change())
		loginAs := func(name string) []byte { return connectPacket("MQTT", 4, 0x82, nil, field("pump"), field(name)) }
		record := func() fsm.Device { d, _ := w.Device("pump"); return d }
		w.connect(loginAs("ana"), accept3)
		eventually(t, "a record without a fingerprint", func() bool { return record().Binding != 0 && !record().Tenant.Known() })
		var backup bytes.Buffer
		saveTables(t, w.Tables.Tables, &backup)

		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		eventually(t, "a fingerprint after the upgrade", func() bool { return record().Tenant.Known() })
		if restore {
			var rebased bytes.Buffer
			if _, err := (fsm.Rebase{Onto: w.Topology(), Index: w.Index()}).Copy(&backup, &rebased); err != nil {
				t.Fatal(err)
			}
			if err := w.Restore(io.NopCloser(&rebased)); err != nil {
				t.Fatal(err)
			}
			eventually(t, "a fingerprint after the restore", func() bool { return record().Tenant.Known() })
		}

		match := fsm.RuleMatch{Username: "bob"}
		w.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "bob", Action: fsm.RuleCluster, Cluster: "east", Match: match}})
		w.connect(loginAs("bob"), accept3)
		eventually(t, "the second tenant's home", func() bool { return record().Others.Len() == 1 })
		if d := record(); d.Cluster != w.Topology().Cluster("west").ID || !d.Others.Shared() {
			t.Errorf("restore %v: the second tenant has taken the record: %+v", restore, d)
		}
	}
}

func saveTables(t *testing.T, tables *fsm.Tables, out *bytes.Buffer) {
	t.Helper()
	snapshot, err := tables.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	if err := snapshot.Persist(bufferSink{out}); err != nil {
		t.Fatal(err)
	}
}

// bufferSink is a raft.SnapshotSink in memory.
type bufferSink struct{ io.Writer }

func (bufferSink) ID() string    { return "backup" }
func (bufferSink) Cancel() error { return nil }
func (bufferSink) Close() error  { return nil }
