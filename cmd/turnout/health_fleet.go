package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/turnout-mqtt/turnout/api/client"
)

// checkFleet prints the verdict on the fleet, and fails unless it is healthy.
func (a *app) checkFleet(ctx context.Context, cl *client.Client) error {
	h, err := cl.FleetHealth(ctx)
	if p, ok := errors.AsType[*client.Problem](err); ok && p.Code == client.CodeNotFound {
		return errors.New("this gateway runs an older release that cannot check the others; use turnout status")
	}
	if err != nil {
		return err
	}
	if a.output == outputJSON {
		err = a.printJSON(h)
	} else {
		err = a.printFields(describeFleet(h, len(h.Problems)))
	}
	if err == nil && h.Verdict != client.VerdictHealthy {
		return fmt.Errorf("the installation is %s", cell(h.Verdict))
	}
	return err
}

// describeFleet returns the verdict and the problems, each with its consequences below it. Of the problems of nodes
// that have no consequences, it returns no more than maxNodes.
func describeFleet(h client.FleetHealth, maxNodes int) []field {
	consequences := map[int][]field{}
	for _, p := range h.Problems {
		if p.CausedBy != nil {
			consequences[*p.CausedBy] = append(consequences[*p.CausedBy], field{"  causes", describeHealthProblem(p).value})
		}
	}
	fields, nodes := []field{{"fleet", h.Verdict}}, 0
	for i, p := range h.Problems {
		if p.CausedBy != nil {
			continue
		}
		if p.Node != "" && consequences[i] == nil {
			if nodes++; nodes > maxNodes {
				continue
			}
		}
		fields = append(append(fields, describeHealthProblem(p)), consequences[i]...)
		fields = append(fields, field{"what to do", p.Remedy})
	}
	if more := nodes - maxNodes; more > 0 {
		fields = append(fields, field{"node problems", fmt.Sprintf("%d more; turnout health --fleet lists them", more)})
	}
	for _, text := range h.Warnings {
		fields = append(fields, field{"warning", text})
	}
	return fields
}

func describeHealthProblem(p client.HealthProblem) field {
	f := field{p.Kind + " problem", p.Text}
	switch {
	case p.Alarm != "":
		f = field{"alarm", p.Alarm + ": " + p.Text}
	case p.Node != "":
		f.value = fmt.Sprintf("%s of %s: %s", cell(p.Node), cell(p.Cluster), p.Text)
	case p.Cluster != "":
		f.value = cell(p.Cluster) + ": " + p.Text
	}
	if len(p.Gateways) > 0 {
		f.value += " (" + cells(p.Gateways) + ")"
	}
	return f
}
