package onebroker

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// outageTime is how long a gateway is frozen, or a broker is down.
const outageTime = 4 * time.Second

// lossWarning matches a warning about what clients will miss. Other remarks, such as one that a gateway did not answer,
// excuse nothing.
var lossWarning = regexp.MustCompile(`\b(lose|loses|lost|miss|misses|behind|not carried|not copied)\b`)

// operator takes the steps that only Turnout's side has, and notes what Turnout tells it.
type operator struct {
	*fleet
	side  *side
	heeds bool
	logf  func(format string, args ...any)
}

// pickGateway returns a gateway that no step of a round concerns.
func pickGateway(round []Step) string {
	for _, name := range gatewayNames {
		if !slices.ContainsFunc(round, func(s Step) bool { return s.Who == name }) {
			return name
		}
	}
	return gatewayNames[0]
}

// playStep carries out a step through a gateway. Turnout may refuse it. An error means that the play cannot go on.
func (o *operator) playStep(ctx context.Context, step Step, through string) error {
	switch step.Do {
	case Move:
		from := clusters[1-slices.Index(clusters, step.What)]
		o.runUnlessWarned(ctx, through, "move start --from "+from+" --to "+step.What)
	case Revert:
		var moves struct{ Items []struct{ ID int } }
		if out := o.runLogged(ctx, through, "move list -o json"); json.Unmarshal([]byte(out), &moves) == nil && len(moves.Items) > 0 {
			o.runLogged(ctx, through, fmt.Sprint("move revert ", moves.Items[0].ID))
		}
	case Assign:
		o.runLogged(ctx, through, "device assign "+step.Who+" "+step.What+" --close disconnect")
	case Drain:
		o.runLogged(ctx, through, "cluster node drain "+clusters[0]+" "+step.Who+" --close disconnect")
	case Upgrade:
		o.runLogged(ctx, through, "gateway upgrade "+step.Who)
	case KillGateway:
		o.gateways[step.Who].signal(syscall.SIGKILL)
		o.gateways[step.Who].group = 0
	case FreezeGateway:
		o.gateways[step.Who].signal(syscall.SIGSTOP)
		pause(ctx, outageTime)
		o.gateways[step.Who].signal(syscall.SIGCONT)
	case RestartBroker:
		return o.brokers[step.Who].restart(ctx)
	}
	return nil
}

func (o *operator) runLogged(ctx context.Context, through, line string) (stdout string) {
	stdout, _, err := o.run(ctx, through, line)
	if err != nil {
		o.logf("refused: %v", err)
	}
	return stdout
}

// runUnlessWarned makes a dry run first.
func (o *operator) runUnlessWarned(ctx context.Context, through, line string) {
	_, stderr, err := o.run(ctx, through, line+" --dry-run")
	if err != nil {
		o.logf("refused: %v", err)
		return
	}
	for warning := range strings.Lines(stderr) {
		if lossWarning.MatchString(warning) {
			if o.logf("warned: %s", strings.TrimSpace(warning)); o.heeds {
				return
			}
			o.side.note(func(r *Record, round int) { r.Warnings = append(r.Warnings, Notice{round, warning}) })
		}
	}
	o.runLogged(ctx, through, line)
}

// endRound notes the alarms, and undoes the steps that last for one round.
func (o *operator) endRound(ctx context.Context, round []Step) error {
	through := pickGateway(round)
	if out, _, err := o.run(ctx, through, "health --fleet"); err != nil {
		o.side.note(func(r *Record, round int) { r.Alarms = append(r.Alarms, Notice{round, out + err.Error()}) })
	}
	if err := o.startKilled(ctx); err != nil {
		return err
	}
	for _, step := range round {
		if step.Do == Drain {
			o.runLogged(ctx, through, "cluster node undrain "+clusters[0]+" "+step.Who)
		}
	}
	return nil
}
