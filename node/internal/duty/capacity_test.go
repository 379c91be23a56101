package duty

import (
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestCapacityAlarm(t *testing.T) {
	for _, tc := range []struct {
		capacity, maxDevices, standby uint32
		records, sessions             int
		want                          string
	}{
		{records: 90},
		{capacity: 100, records: 79, sessions: 79, standby: 79},
		{capacity: 100, records: 80, want: "west has 80 devices, 80 %"},
		{maxDevices: 10, records: 10, sessions: 30, want: "300 % of its capacity of 10"},
		{capacity: 100, maxDevices: 10, records: 8, want: "capacity of 10"},
		{records: 9, standby: 8, want: "standby east has room for 8 of the 9"},
	} {
		w := tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted})
		w.AddCluster("west", 1, tables.Up("w1", "h:1"))
		west := w.Topology().Cluster("west")
		spec := west.Spec
		spec.Capacity = tc.standby
		w.Write(&fsm.PutCluster{Name: "east", Spec: spec})
		spec.Capacity, spec.MaxDevices, spec.Standby = tc.capacity, tc.maxDevices, "east"
		w.Write(&fsm.PutCluster{Name: "west", Spec: spec})
		for i := range tc.records {
			w.Assign(fsm.DeviceKey(fmt.Sprint(i)), "west")
		}
		got := (&Capacity{Tables: w.Tables}).describeFullClusters(w.Topology(), map[fsm.ClusterID]int{west.ID: tc.sessions})
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%+v: the alarm is %q", tc, got)
		}
	}
}
