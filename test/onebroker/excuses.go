package onebroker

import (
	"slices"
	"strings"
)

// excuses are the only reasons for which Turnout may differ from one broker. In each of them, somebody was told.
var excuses = []struct {
	name    string
	applies func(h *History, turnout *Record, d *Difference) bool
}{
	{"the publisher got no acknowledgement", func(_ *History, r *Record, d *Difference) bool {
		if d.Kind == WrongRetained { // only the last message to a topic decides
			var last Sent
			for _, s := range r.Sent {
				if s.Topic == d.Topic && s.Number > last.Number {
					last = s
				}
			}
			return last.Number > 0 && !last.Acknowledged
		}
		sent, ok := r.Sent[d.Payload]
		return ok && !sent.Acknowledged && !sent.Probe
	}},
	{"the client has no session, and saw its connection end", func(h *History, r *Record, d *Difference) bool {
		i := slices.IndexFunc(h.Clients, func(c Client) bool { return c.ID == d.Client })
		return d.Kind == Lost && h.Clients[i].Clean && slices.Contains(r.Dropped[d.Client], d.Round)
	}},
	{"the will is of a device that saw its connection end", func(h *History, r *Record, d *Difference) bool {
		return d.Kind == Extra && slices.ContainsFunc(h.Clients, func(c Client) bool {
			return d.Topic == willTopic(c.ID) && slices.ContainsFunc(r.Dropped[c.ID], func(round int) bool { return round <= d.Round })
		})
	}},
	{"the operator was warned before a step", func(_ *History, r *Record, d *Difference) bool {
		return slices.ContainsFunc(r.Warnings, func(n Notice) bool { return n.Round <= d.Round })
	}},
	{"an alarm names the client", func(_ *History, r *Record, d *Difference) bool {
		return slices.ContainsFunc(r.Alarms, func(n Notice) bool { return n.Round >= d.Round && strings.Contains(n.Text, d.Client) })
	}},
}

func findExcuse(h *History, turnout *Record, d *Difference) string {
	for _, e := range excuses {
		if e.applies(h, turnout, d) {
			return e.name
		}
	}
	return ""
}

// ListUnexcused returns the differences that fail a run.
func ListUnexcused(all []Difference) []Difference {
	return slices.DeleteFunc(slices.Clone(all), func(d Difference) bool { return d.Excuse != "" })
}
