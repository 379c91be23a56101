package route

import (
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// PredictHomes returns where a device would connect that has no cluster yet, judged by its key alone. The result has one
// entry for each rule that may match, and one for the policy if that may decide. An entry has several places if the choice
// depends on the moment of the CONNECT. The result is empty if the device would be refused, or a registry may decide.
func (v *View) PredictHomes(key fsm.DeviceKey) (homes [][]fsm.Place) {
	for _, rule := range v.listPossibleRules(key) {
		req := Request{Hash: KeyHash([]byte(key)), Keyed: true, matched: true, rule: rule}
		var places []fsm.Place
		switch {
		case !v.LeftToChoice(&req):
			places = v.appendHome(places, &req)
		case v.Topology.Settings.Unknown.Kind == fsm.PolicyAsk:
			return nil
		default:
			for _, cv := range v.weighted {
				req.Choice.Cluster = cv.cluster.ID
				places = v.appendHome(places, &req)
			}
		}
		if len(places) > 0 {
			homes = append(homes, places)
		}
	}
	return homes
}

// listPossibleRules returns the positions of the rules that may be the first to match a key. It ends with noRule unless
// one is sure to match.
func (v *View) listPossibleRules(key fsm.DeviceKey) (positions []int) {
	if v.rules != nil {
		facts, _ := recordFacts(v.Identity, key)
		for i := range v.rules.rules {
			if matches, _, unknown := v.rules.rules[i].judge(&facts); matches {
				return append(positions, i)
			} else if unknown {
				positions = append(positions, i)
			}
		}
	}
	return append(positions, noRule)
}

// appendHome appends the node that would be recorded, and the one that stands in while discovery lists that as down.
func (v *View) appendHome(places []fsm.Place, req *Request) []fsm.Place {
	d := Decide(v, req, neverCooling{}, 1)
	if d.Refusal != Routed {
		return places
	}
	for _, n := range [...]*fsm.Node{d.Home(), d.candidates[0]} {
		if n != nil && !slices.Contains(places, fsm.Place{Cluster: d.Cluster.ID, Node: n.ID}) {
			places = append(places, fsm.Place{Cluster: d.Cluster.ID, Node: n.ID})
		}
	}
	return places
}

// neverCooling makes a prediction the same on all gateways.
type neverCooling struct{}

// Cooling implements Health.
func (neverCooling) Cooling(fsm.NodeID) bool { return false }
