package proxy

import (
	"testing"

	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// TestEveryRefusalHasItsCode has a row for every reason for which this gateway refuses a device.
func TestEveryRefusalHasItsCode(t *testing.T) {
	rows := map[result]struct{ code5, code3 byte }{
		result(route.Blocked):          {0x8A, 5},
		result(route.UnknownDevice):    {0x87, 5},
		result(route.RuleRefuses):      {0x87, 5},
		result(route.KeyTooLong):       {0x85, 2},
		result(route.NotReady):         {0x88, 3},
		result(route.NoCluster):        {0x88, 3},
		result(route.RegistryRefused):  {0x87, 5},
		result(route.RegistryLater):    {0x89, 3},
		result(route.RegistryFailed):   {0x88, 3},
		result(route.NoNode):           {0x88, 3},
		result(route.PinGone):          {0x88, 3},
		resultUnavailable:              {0x88, 3},
		result(budget.TooManySessions): {0x89, 3},
		result(budget.GatewayRate):     {0x9F, 3},
		result(budget.SourceRate):      {0x9F, 3},
		result(budget.ClusterRate):     {0x9F, 3},
		result(budget.NodeRate):        {0x9F, 3},
		result(budget.DeviceRate):      {0x9F, 3},
	}
	for reason, want := range rows {
		r := refusalOf(reason)
		if got5, got31, got311 := r.Code(mqtt.V5), r.Code(mqtt.V31), r.Code(mqtt.V311); got5 != want.code5 || got31 != want.code3 || got311 != want.code3 {
			t.Errorf("%s: %#x, %d and %d, want %#x and %d", reason, got5, got31, got311, want.code5, want.code3)
		}
	}
	for _, r := range route.Refusals() {
		if _, ok := rows[result(r)]; !ok {
			t.Errorf("no row for %s", r)
		}
	}
	for _, l := range budget.ConnectLimits() {
		if _, ok := rows[result(l)]; !ok {
			t.Errorf("no row for %s", l)
		}
	}
}
