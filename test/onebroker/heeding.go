package onebroker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Outcome says what became of an operator's step.
type Outcome string

// The outcomes.
const (
	Done    Outcome = "done"
	Risked  Outcome = "risked"  // done in spite of findings
	Skipped Outcome = "skipped" // because of findings
	Refused Outcome = "refused" // by Turnout
	Idle    Outcome = "idle"    // there was nothing to do
)

func (o Outcome) isTaken() bool { return o == Done || o == Risked }

const (
	// findingPatience is how long the operator repeats a dry run whose findings should pass.
	findingPatience = 15 * time.Second
	dryRunPause     = 500 * time.Millisecond
	// maxWrites is how often the operator sends a change that is refused for its findings.
	maxWrites = 5
)

// passingKinds are findings whose remedy is to wait, unless they name a client that stays away.
var passingKinds = []string{
	"gateways_silent", "channel_untested", "devices_connected", "sessions_waiting", "sessions_abandoned",
	"retained_waiting", "application_queue",
}

// selectRisks returns the findings that stop a heeding operator.
func selectRisks(all []client.Finding) []client.Finding {
	return slices.DeleteFunc(slices.Clone(all), func(f client.Finding) bool {
		return f.Severity == client.SeverityWarning
	})
}

func hasKind(all []client.Finding, kind string) bool {
	return slices.ContainsFunc(all, func(f client.Finding) bool { return f.Kind == kind })
}

// take makes a dry run, and then the change unless the operator heeds a finding. The other operator forces what is
// blocked or would wait, and the record keeps what it was shown until then.
func (o *operator) take(ctx context.Context, step Step, r request) Outcome {
	findings, err := o.rehearse(ctx, step, r)
	w := client.WriteOptions{Force: !o.history.Heeds && hasKind(findings, "application_awaited")}
	if w.Force {
		findings, err = o.runDry(ctx, step, r, true)
	}
	shown := time.Now()
	if err == nil && (!o.history.Heeds || len(selectRisks(findings)) == 0) {
		findings, err = o.write(ctx, r, w, findings)
		if isUnanswered(err) || hasCode(err, client.CodeUnknown) || hasCode(err, client.CodeTimeout) {
			err = nil // it may have been written
		}
	}
	risks := selectRisks(findings)
	switch {
	case errors.Is(err, errNothingToDo):
		return Idle
	case err != nil:
		o.Logf("%s was refused: %v", step.Do, err)
		return Refused
	case len(risks) == 0:
		return Done
	}
	for _, f := range risks {
		o.Logf("%s had the finding %s: %s %v", step.Do, f.Kind, f.Message, f.Examples)
	}
	if o.history.Heeds {
		return Skipped
	}
	o.follow(ctx, step)
	o.side.note(func(r *Record, round int) {
		for _, f := range risks {
			warning := &Warning{Finding: f, Step: step, Round: round, Shown: shown, Done: time.Now()}
			r.Warnings = append(r.Warnings, warning)
		}
	})
	return Risked
}

// write makes a change, and returns the findings that the operator saw before it: those of the dry run and of
// refusals. The answer to a change that was made comes too late to be a warning, so its findings do not count.
func (o *operator) write(
	ctx context.Context, r request, w client.WriteOptions, seen []client.Finding,
) ([]client.Finding, error) {
	for try := 1; ; try++ {
		o.accepted = client.Accept(seen)
		_, err := o.send(ctx, r, w)
		p, refused := errors.AsType[*client.Problem](err)
		switch {
		case !refused || p.Assessment == nil || try == maxWrites:
			return seen, err
		case p.Assessment.Blocks() && !w.Force:
			seen, w.Force = append(seen, p.Assessment.Findings...), !o.history.Heeds
		default:
			seen = append(seen, o.accepted.ListNew(p.Assessment.Findings)...)
		}
		if o.history.Heeds && len(selectRisks(seen)) > 0 {
			return seen, nil
		}
	}
}

func (o *operator) send(ctx context.Context, r request, w client.WriteOptions) (found *client.Assessment, err error) {
	err = o.call(o.through, func(api *client.Client) error {
		found, err = r(ctx, api, w)
		return err
	})
	return found, err
}

func (o *operator) runDry(ctx context.Context, step Step, r request, force bool) ([]client.Finding, error) {
	found, err := o.send(ctx, r, client.WriteOptions{DryRun: true, Force: force})
	if err == nil && found == nil {
		o.noteWrongFinding(step, "no assessment")
	}
	if err != nil || found == nil {
		return nil, err
	}
	return found.Findings, nil
}

// rehearse returns the findings of the last dry run. A heeding operator applies the remedies that it knows. Both wait
// for the findings of a harmless step to pass, because the end of the previous step may not be written yet.
func (o *operator) rehearse(ctx context.Context, step Step, r request) ([]client.Finding, error) {
	harmless := o.isHarmless(step)
	for deadline := time.Now().Add(findingPatience); ; pause(ctx, dryRunPause) {
		findings, err := o.runDry(ctx, step, r, false)
		if len(findings) == 0 {
			if harmless && err == nil {
				o.Count(harmlessCheck, Done)
			}
			return nil, err
		}
		if time.Now().Before(deadline) && (harmless || o.history.Heeds && o.applyRemedies(ctx, selectRisks(findings))) {
			continue
		}
		for _, f := range findings {
			if harmless {
				o.noteWrongFinding(step, f.Kind+": "+f.Message)
			}
		}
		return findings, nil
	}
}

func (o *operator) noteWrongFinding(step Step, text string) {
	o.side.note(func(r *Record, round int) {
		r.WrongFindings = append(r.WrongFindings, WrongFinding{round, fmt.Sprintf("%q has %s", step.Do, text)})
	})
}

// applyRemedies reports whether another dry run is worth the wait.
func (o *operator) applyRemedies(ctx context.Context, risks []client.Finding) bool {
	var r request
	switch {
	case hasKind(risks, "group_topics") && o.confined:
		r, o.confined = setOtherTopics(client.OtherTopics{Policy: "all"}), false
	case hasKind(risks, "sessions_left") && o.uncarried != "":
		r, o.uncarried = editCluster(o.uncarried, func(spec *client.ClusterSpec) { spec.CarrySessions = true }), ""
	default:
		return len(risks) > 0 && !slices.ContainsFunc(risks, func(f client.Finding) bool {
			return !slices.Contains(passingKinds, f.Kind) || slices.ContainsFunc(f.Examples, o.endsAsleep)
		})
	}
	everywhere := func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		w.WaitAll = true
		return r(ctx, api, w)
	}
	outcome := o.take(ctx, Step{Do: remedy}, everywhere)
	o.Count(remedy, outcome)
	return outcome == Done
}

// isHarmless reports whether the history alone shows that a step can cost nothing.
func (o *operator) isHarmless(step Step) bool {
	var wasWarned bool
	o.side.note(func(r *Record, _ int) { wasWarned = len(r.Warnings) > 0 })
	h := o.history
	allAreThere := func(applications bool) bool {
		return !slices.ContainsFunc(h.Clients, func(c Client) bool {
			return c.Application == applications && !o.isThere(c.ID, step)
		})
	}
	isWholeFleet := h.Uncarried == "" && !h.BlindChannel && h.LateCarrying == h.Stated && !h.has(Confine) &&
		!slices.ContainsFunc(h.Clients, func(c Client) bool { return c.Narrow })
	switch {
	case step.Do == Reapply:
		return true
	case len(selectSteps(o.round, slices.Concat(gatewayFaults, brokerFaults)...)) > 0:
		return false
	case step.Do == Reload:
		return !o.moving
	case !isWholeFleet || wasWarned || !allAreThere(true):
		return false
	case step.Do == Remove || step.Do == Retire || step.Do == Evacuate:
		return allAreThere(false)
	}
	return slices.Contains([]Action{Move, Revert, Assign, Rule, Apply, Drain, AddNode, Rebalance}, step.Do)
}

// takesStep reports whether a client does one of some things in this round.
func (o *operator) takesStep(id string, actions ...Action) bool {
	return slices.ContainsFunc(selectSteps(o.round, actions...), func(s Step) bool { return s.Who == id })
}

// endsAsleep reports whether a client is away when the round ends.
func (o *operator) endsAsleep(id string) bool {
	return o.asleep[id] || o.takesStep(id, Sleep, Die, Nap, GiveUp)
}

// isThere reports whether a client is connected from before a step until the round ends.
func (o *operator) isThere(id string, step Step) bool {
	return !o.endsAsleep(id) && (step.Late || !o.takesStep(id, Wake, Ask))
}
