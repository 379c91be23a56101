package onebroker

import "slices"

// A device that announces its status retains online after each CONNECT, and has offline for its retained will.
const online, offline = "online", "offline"

// compareStatuses compares what the hub found. The two sides have other connections, so each difference keeps the
// device's last one at Turnout.
func compareStatuses(h *History, plain, turnout *Record, round int) (found []Difference) {
	got, looked := turnout.Found[hub]
	for _, c := range h.Clients {
		topic, all := deviceTopic(c.ID, statusLeaf), turnout.Connections[c.ID]
		if want := plain.Found[hub][topic]; looked && c.Announces && !slices.Equal(got[topic], want) {
			found = append(found, Difference{
				Kind: WrongStatus, Client: hub, Topic: topic, Found: got[topic], Round: round,
				connection: all[len(all)-1], wanted: want,
			})
		}
	}
	return found
}

// listLastConnections returns the attempts of an absent device whose will may be its status: the last that announced it,
// later ones, and earlier ones of the same round, whose CONNECT may have been late. A connected device has none.
func (e evidence) listLastConnections() []*Connection {
	if e.connection.Ending == "" {
		return nil
	}
	all, round := e.record.Connections[findOwner(e.Topic)], 0
	for _, c := range all {
		if !c.Ready.IsZero() {
			round = c.Round
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(c *Connection) bool { return c.Round < round })
}

// hasDoubtfulStatus reports whether the hub found one status of a device whose will may have been published, or not.
func (e evidence) hasDoubtfulStatus(mayHaveWill func(*Connection) bool) bool {
	return len(e.Found) == 1 && slices.ContainsFunc(e.listLastConnections(), mayHaveWill)
}

// hadStatusThere reports whether an emptied broker had a device that has not announced itself since.
func (e evidence) hadStatusThere(o *Outage) bool {
	back := e.findConnection(findOwner(e.Topic), func(c *Connection) bool { return c.Ready.After(o.Ended) })
	return back == nil && e.connection.Ending != "" && e.wasRetainedThere(o)
}
