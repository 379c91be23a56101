package peer

import (
	"fmt"
	"maps"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// QuorumZone is a zone whose loss leaves no majority of the voters. The zero value says that there is none.
type QuorumZone struct {
	Name      string
	Gateways  []string // names of its voters
	AllVoters int
}

// FindQuorumZone ignores gateways without a zone, and fleets of fewer than three voters, which survive no loss at all.
func FindQuorumZone(topo *fsm.Topology, servers []Server) QuorumZone {
	byZone, voters := map[string][]string{}, 0
	for _, s := range servers {
		if row, _ := topo.Gateway(s.ID); s.Voter {
			byZone[row.Zone] = append(byZone[row.Zone], row.Name)
			voters++
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(byZone)) {
		if zone != "" && voters >= 3 && 2*len(byZone[zone]) >= voters {
			return QuorumZone{zone, byZone[zone], voters}
		}
	}
	return QuorumZone{}
}

// Warning returns the risk and its remedy, "" for the zero value. It is no alarm, because a fleet in two zones cannot
// end it.
func (z QuorumZone) Warning() string {
	if z.Name == "" {
		return ""
	}
	return fmt.Sprintf("zone %q holds %d of %d voters, so its loss stops all writes; spread the gateways over three zones",
		z.Name, len(z.Gateways), z.AllVoters)
}
