package checker

import (
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// lost returns the faults that took all nodes of a cluster and had its standby take the devices.
func (w *world) lost() (out []*span) {
	for _, s := range w.spans {
		if s.standby != "" {
			out = append(out, s)
		}
	}
	return out
}

// guest reports whether a session may have begun at the standby because of a fault. A gateway that is behind learns later that the cluster is back.
func (w *world) guest(s *session, fault *span) bool {
	return s.cluster == fault.standby && s.began >= fault.from && (s.began <= plus(fault.mended, w.limits.GatewayGrace) || s.began <= fault.over && w.troubled(s.gateway, history.Peers, fault.mended, s.began))
}

// standsIn reports whether a device may be at the standby of a cluster that the tables named.
func (w *world) standsIn(s *session, named []string) bool {
	return !slices.Contains(named, s.cluster) && slices.ContainsFunc(w.lost(), func(fault *span) bool { return slices.Contains(named, fault.cluster) && w.guest(s, fault) })
}

// returned reports whether a session may have been closed because a cluster was back: that of a device at the standby, or of one that was assigned to the cluster
// while no node answered.
func (w *world) returned(a *attempt) bool {
	for _, fault := range w.lost() {
		if plus(a.lost, w.limits.Notice) < fault.mended || a.lost > fault.over {
			continue
		}
		if slices.ContainsFunc(w.of[a.key], func(s *session) bool { return w.guest(s, fault) }) {
			return true
		}
		if slices.ContainsFunc(w.writes[a.device], func(e history.Event) bool {
			return e.Cluster == fault.cluster && e.Call <= fault.mended && e.Call >= a.accepted
		}) {
			return true
		}
	}
	return false
}

// standbys: when a cluster is lost its devices come to the standby, and leave that soon after the cluster is back. That they are served in between is judged by
// attempts and away.
func (w *world) standbys() *Verdict {
	v := &Verdict{Invariant: "devices of a lost cluster go to its standby and return"}
	var longest time.Duration
	for _, fault := range w.lost() {
		guests, due := 0, w.findQuorumReturn(fault)
		for device, all := range w.reached {
			came, last := false, "" // from the cluster that was lost; the cluster before
			for _, s := range all {
				if w.abandoned(s) {
					continue
				}
				came = w.guest(s, fault) && (came || last == fault.cluster)
				if last = s.cluster; !came {
					continue
				}
				if s.began < due {
					guests++
				}
				v.Checked++
				end := w.ended(s)
				if len(w.writes[device]) > 0 || end <= fault.mended { // an operator may have moved it there
					continue
				}
				longest = max(longest, time.Duration(end-fault.mended))
				if end > plus(fault.mended, w.limits.Notice) && !w.troubled(s.gateway, history.Serving, fault.mended, end) && !w.troubled(s.gateway, history.Peers, fault.mended, end) {
					v.add(w, end, device, "%s stayed at %s for %.1f s after %s was back", device, s.node, time.Duration(end-fault.mended).Seconds(), fault.cluster)
				}
			}
		}
		if guests == 0 {
			v.add(w, fault.served, "", "no device of %s came to its standby %s", fault.cluster, fault.standby)
		}
	}
	v.Note = fmt.Sprintf("longest stay after the cluster was back %s", seconds(longest))
	return v
}

// findQuorumReturn returns when the gateways that were lost with a cluster were started again, forever if none were.
// Devices that reach the standby only later prove nothing about the time without a quorum.
func (w *world) findQuorumReturn(fault *span) int64 {
	for _, s := range w.spans {
		if s.number == fault.number && !s.quorum {
			return s.mended
		}
	}
	return forever
}

// ended returns when a device knew that a session was over.
func (w *world) ended(s *session) int64 {
	a := w.tries[s.key]
	switch {
	case a == nil:
		return s.began
	case a.lost > 0:
		return a.lost
	case a.left > 0:
		return a.left
	case a.accepted == 0:
		return s.began
	}
	return w.end
}
