package fsm

// Times of a standby if the spec names none, in seconds.
const (
	DefaultStandbyAfter  = 300
	DefaultStandbyReturn = 300
	minStandbySeconds    = 10
	maxStandbySeconds    = 24 * 3600
)

// SwitchStandby sends the devices of a cluster to its standby, or back. The leader gives it, from what all gateways see of the cluster's nodes. Records of devices
// stay as they are.
type SwitchStandby struct {
	Cluster ClusterName `cbor:"1,keyasint"`
	On      bool        `cbor:"2,keyasint,omitempty"`
	// IfVersion is that of the cluster whose spec the leader went by.
	IfVersion uint64 `cbor:"3,keyasint"`
}

// Kind implements Command.
func (*SwitchStandby) Kind() Kind { return KindSwitchStandby }

func (*SwitchStandby) features() Features { return FeaturesThird }

// Validate implements Command.
func (c *SwitchStandby) Validate() error { return checkCluster(c.Cluster) }

func (t *Tables) applySwitchStandby(index uint64, c *SwitchStandby) Result {
	topo := t.topo.Load()
	old := topo.Cluster(c.Cluster)
	switch {
	case old == nil:
		return refusal(NewError(CodeNotFound, "name", "no such cluster"))
	case old.Version != c.IfVersion:
		return conflict(&c.IfVersion, -1)
	case old.Spec.Standby == "":
		return refusal(NewError(CodeInvalid, "name", "the cluster has no standby"))
	case old.OnStandby == c.On:
		return Result{}
	}
	cluster := *old
	cluster.OnStandby = c.On
	next := topo.edit(index)
	next.setCluster(&cluster)
	t.topo.Store(next)
	return Result{}
}

// StandbyTimes returns how long no node may have answered before the standby is used, and how long the cluster must have worked again before its devices
// return, in seconds.
func (s *ClusterSpec) StandbyTimes() (after, back uint32) {
	after, back = s.StandbyAfter, s.StandbyReturn
	if after == 0 {
		after = DefaultStandbyAfter
	}
	if back == 0 {
		back = DefaultStandbyReturn
	}
	return after, back
}

func (s *ClusterSpec) validateStandby() error {
	if s.Standby == "" {
		if s.StandbyWithoutQuorum {
			return invalid("standby_without_quorum", "needs a standby")
		}
		if s.StandbyAfter != 0 || s.StandbyReturn != 0 {
			return invalid("standby", "must name the cluster that takes over, or leave out the times of the standby")
		}
		return nil
	}
	if !s.Standby.Valid() {
		return invalid("standby", "is not the name of a cluster")
	}
	for _, t := range []struct {
		field   string
		seconds uint32
	}{{"standby_after_seconds", s.StandbyAfter}, {"standby_return_seconds", s.StandbyReturn}} {
		if t.seconds != 0 && (t.seconds < minStandbySeconds || t.seconds > maxStandbySeconds) {
			return invalid(t.field, "must be %d to %d, or 0 for %d", minStandbySeconds, maxStandbySeconds, DefaultStandbyAfter)
		}
	}
	return nil
}

// checkStandby refuses a standby that does not exist or needs one itself.
func (t *Topology) checkStandby(name ClusterName, s *ClusterSpec) error {
	if s.Standby == "" {
		return nil
	}
	if s.Standby == name {
		return invalid("standby", "a cluster cannot be its own standby")
	}
	other := t.Cluster(s.Standby)
	switch {
	case other == nil:
		return invalid("standby", "no such cluster")
	case other.Spec.Standby != "":
		return invalid("standby", "that cluster has a standby itself, and standbys cannot form a chain")
	}
	if user := t.standbyFor(name); user != "" {
		return invalid("standby", "this cluster is the standby of %q, and standbys cannot form a chain", string(user))
	}
	return nil
}

// standbyFor returns a cluster whose standby is this one, empty if there is none.
func (t *Topology) standbyFor(name ClusterName) ClusterName {
	for _, c := range t.Clusters {
		if c.Spec.Standby == name {
			return c.Name
		}
	}
	return ""
}
