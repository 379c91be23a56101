package fsm

// Rehearsal applies changes of clusters, rules and settings to a private copy of the topology. It runs the code that
// applies log entries, so its verdicts are those of the tables. It is for one goroutine.
type Rehearsal struct {
	live *Tables
	topo *Topology
}

// Rehearse begins a rehearsal at the current topology.
func (t *Tables) Rehearse() *Rehearsal { return &Rehearsal{t, t.Topology()} }

// Topology returns the topology after the commands so far.
func (r *Rehearsal) Topology() *Topology { return r.topo }

// Try applies a command to the copy, or returns why the tables would refuse it. It may wait for one Apply.
func (r *Rehearsal) Try(c Command) error {
	switch c.(type) {
	case *PutCluster, *RemoveCluster, *UpdateNodes, *SetNode, *PutRule, *RemoveRule, *ReplaceRules, *PutSettings,
		*RemoveApplication, *PutSharedTopic, *RemoveSharedTopic, *ChangeMove: // these only read devices, and change no move but in the copy
	default:
		return NewError(CodeUnsupported, "", "command kind %d cannot be rehearsed", c.Kind())
	}
	if _, err := Encode(c); err != nil {
		return err
	}
	if FeaturesOf(c) > r.topo.Features.Allowed() {
		return NewError(CodeUnsupported, "", "needs a newer release on every gateway")
	}
	r.live.mu.Lock()
	defer r.live.mu.Unlock()
	stage := &Tables{devices: r.live.devices, moves: r.live.moves}
	stage.topo.Store(r.topo)
	err := stage.apply(r.topo.Index+1, c).Err()
	r.topo = stage.topo.Load()
	return err
}
