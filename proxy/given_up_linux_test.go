package proxy

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// TestGivenUpConnectReachesNoBroker stalls a gateway while devices connect.
func TestGivenUpConnectReachesNoBroker(t *testing.T) {
	t.Parallel()
	x := newTestClusters(t)
	x.EditSpec(func(s *fsm.ClusterSpec) { s.CarrySessions = true })
	behind := map[string]string{"silent": "", "polite": "\xe0\x00", "publisher": "\x30\x03\x00\x01t"}
	patient, leaving := x.dialTo("tcp"), map[string]net.Conn{}
	for id := range behind {
		leaving[id] = x.dialTo("tcp")
	}
	stalled, thaw := make(chan struct{}), make(chan struct{})
	for _, ls := range x.gw.loops {
		ls.loop.Post(func() { stalled <- struct{}{}; <-thaw })
		<-stalled
	}
	for id, c := range leaving {
		_, _ = c.Write(append(packet3(id), behind[id]...))
		_ = c.Close()
	}
	_, _ = patient.Write(packet3("patient"))
	time.Sleep(givenUpAfter + givenUpAfter/4) // the kernel measures the age of data in ticks
	close(thaw)
	expect(t, patient, accept3)
	eventually(t, "the end of all CONNECTs", func() bool {
		return x.results("hangup")+x.results("accepted") == 4
	})
	if got := append(x.west.ids(), x.east.ids()...); !slices.Equal(slices.Sorted(slices.Values(got)), []string{"patient", "publisher"}) {
		t.Errorf("the brokers got %v", got)
	}
}
