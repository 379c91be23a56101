package onebroker

import (
	"context"
	"errors"
	"slices"
	"time"
)

// overload is a fault that no history asks for.
const overload Action = "overload"

// ErrOverloaded says that a play has failed on a machine that froze programs for a moment, which may be the cause.
var ErrOverloaded = errors.New("the machine was overloaded")

// watchMachine notes a fault whenever the machine is so loaded that it freezes programs by itself.
func (s *side) watchMachine(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		if pause(ctx, checkPause); time.Since(began) > 5*checkPause {
			s.noteOverload(began, time.Now())
		}
	}
}

func (s *side) noteOverload(began, ended time.Time) {
	s.note(func(r *Record, round int) {
		o := &Outage{Step: Step{Do: overload}, Round: round, Began: began, Ended: ended}
		o.AfterSteps = !s.stepsEnded.IsZero() && began.After(s.stepsEnded.Add(catchUpTime))
		r.Outages = append(r.Outages, o)
	})
}

// mayBlameOverload reports whether the machine was overloaded before or during the round of each fault. A failing round
// goes on for the whole grace, and an overload in that wait explains nothing.
func (r *Record) mayBlameOverload(faults []Difference) bool {
	i := slices.IndexFunc(r.Outages, func(o *Outage) bool { return o.Do == overload })
	if i < 0 {
		return false
	}
	first := r.Outages[i]
	return !slices.ContainsFunc(faults, func(d Difference) bool {
		return d.Round < first.Round || d.Round == first.Round && first.AfterSteps
	})
}
