package offenders

import (
	"slices"
	"testing"
)

func TestMergeEpisodesOfOneDeviceAndAction(t *testing.T) {
	var counts []uint64
	for _, e := range mergeEpisodes([]episode{
		{Device: device{Key: "k", ClientID: "a"}, Action: "slowed", Count: 1},
		{Device: device{Key: "k", ClientID: "b", IDTail: 1}, Action: "slowed", Count: 2},
		{Device: device{Key: "k", ClientID: "a"}, Action: "refused", Count: 4},
		{Device: device{ClientID: "long", IDTail: 1}, Action: "slowed", Count: 8},
		{Device: device{ClientID: "long", IDTail: 2}, Action: "slowed", Count: 16},
	}) {
		counts = append(counts, e.Count)
	}
	if want := []uint64{16, 8, 4, 3}; !slices.Equal(counts, want) {
		t.Errorf("counts %v, want %v", counts, want)
	}
}
