package moves

import (
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestTargetsByWeight(t *testing.T) {
	for name, tc := range map[string]struct {
		clusters [][4]int // weight, capacity, devices, movable
		want     []int
	}{
		"weights":        {[][4]int{{1, 0, 300, 300}, {2, 0, 0, 0}}, []int{100, 200}},
		"rounding":       {[][4]int{{1, 0, 101, 101}, {1, 0, 0, 0}, {1, 0, 0, 0}}, []int{34, 34, 33}},
		"assigned stay":  {[][4]int{{1, 0, 300, 100}, {1, 0, 0, 0}, {1, 0, 0, 0}}, []int{200, 50, 50}},
		"capacity":       {[][4]int{{1, 0, 300, 300}, {1, 20, 0, 0}, {1, 0, 0, 0}}, []int{140, 20, 140}},
		"no room":        {[][4]int{{1, 100, 300, 300}, {1, 50, 0, 0}}, []int{250, 50}},
		"weight 0":       {[][4]int{{0, 0, 101, 101}, {1, 0, 0, 0}, {1, 0, 0, 0}}, []int{0, 51, 50}},
		"only weights 0": {[][4]int{{0, 0, 7, 7}, {0, 0, 90, 90}}, []int{7, 90}},
	} {
		var clusters []*weighedCluster
		for _, c := range tc.clusters {
			target := client.ClusterTarget{Weight: uint32(c[0]), Capacity: c[1], Devices: c[2]}
			clusters = append(clusters, &weighedCluster{ClusterTarget: target, shares: make([]uint32, c[3])})
		}
		assignTargets(clusters)
		var got []int
		for _, c := range clusters {
			got = append(got, c.Target)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: the targets are %v, want %v", name, got, tc.want)
		}
	}
}
