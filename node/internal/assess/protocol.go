package assess

import (
	"context"
	"fmt"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
)

// reportProtocols reports the devices that go from a cluster with MQTT 5 to one without. The tables do not know which
// version a device speaks.
func (t *Tally) reportProtocols(ctx context.Context) {
	if !t.DryRun || t.assessor.o.LacksMQTT5 == nil {
		return
	}
	asked := map[fsm.ClusterName]func() bool{}
	lacks := func(topo *fsm.Topology, name fsm.ClusterName) func() bool {
		if asked[name] == nil {
			asked[name] = sync.OnceValue(func() bool { return t.assessor.o.LacksMQTT5(ctx, topo.Cluster(name)) })
		}
		return asked[name]
	}
	var mu sync.Mutex // guards the report
	var asking sync.WaitGroup
	for c, devices := range t.listCrossings() {
		if t.before.topo.Cluster(c.from) == nil || t.after.topo.Cluster(c.to) == nil {
			continue
		}
		target, source := lacks(t.after.topo, c.to), lacks(t.before.topo, c.from)
		asking.Go(func() {
			if target() && !source() {
				mu.Lock()
				defer mu.Unlock()
				t.report.add(ofDevices(protocolLacking, fmt.Sprintf("will be refused by cluster %s%s if they speak MQTT 5",
					c.to, c.when), "keep devices with MQTT 5 at brokers that have it"), *devices)
			}
		})
	}
	asking.Wait()
}
