package client

import (
	"fmt"
	"slices"
)

// DrainWarning says what the cluster loses if the gateway with this id stops: its quorum, or its last gateway. It is
// empty if that is safe. silent are the ids of gateways that did not answer just now, which gossip may not know yet.
func DrainWarning(gateways []Gateway, silent []string, id string) string {
	var stopping Gateway
	var voters, votersLeft, left int
	for _, g := range gateways {
		if g.Role == "voter" {
			voters++
		}
		if g.ID == id {
			stopping = g
		} else if g.Liveness == "alive" && !g.Draining && !slices.Contains(silent, g.ID) {
			if left++; g.Role == "voter" {
				votersLeft++
			}
		}
	}
	switch {
	case stopping.ID == "":
	case left == 0:
		return "no other gateway runs: the quorum is lost, and all devices will be offline"
	case stopping.Role == "voter" && 2*votersLeft <= voters:
		const text = "only %d of %d voters will run, and the quorum is %d: " +
			"devices are served, but nothing can be changed until voters return"
		return fmt.Sprintf(text, votersLeft, voters, voters/2+1)
	}
	return ""
}
