package proxy

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestBindingsWaitLongerInALargeFleet(t *testing.T) {
	fleet, w := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse}), newBindingWriter(nil, nil, nil)
	w.shareLog(fleet.Tables)
	for i := range 9 {
		fleet.AddGateway(i + 1)
	}
	if wait := w.collectFor(); wait != 3*batchWait {
		t.Errorf("among 9 gateways: %s", wait)
	}
	if w.enqueueAwaited(record{}, func() {}); w.collectFor() != batchWait {
		t.Errorf("while a CONNACK waits: %s", w.collectFor())
	}
}
