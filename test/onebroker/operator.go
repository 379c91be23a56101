package onebroker

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// operator takes the steps that only Turnout's side has, and notes what Turnout tells it. heeding.go decides whether it
// makes a change, and changes.go has the requests.
type operator struct {
	*fleet
	side *side

	// A round has one change, and only that one uses these.
	backup    []byte
	drained   string // a node, until the round ends
	moving    bool   // a move was open when the backup of a reload was taken, so that backup may be outdated
	confined  bool   // messages to groups go to one cluster
	uncarried string // the cluster that does not carry sessions yet

	stopped sync.Map // the nodes whose brokers are gone for good

	accepted client.Accepted // the findings that the operator has seen of the change that it is sending

	// These hold for one round.
	round   []Step
	through string          // a gateway that no step concerns
	asleep  map[string]bool // clients that stay away
}

func (o *operator) beginRound(round []Step) {
	isConcerned := func(name string) bool { return slices.ContainsFunc(round, func(s Step) bool { return s.Who == name }) }
	o.through = gatewayNames[max(0, slices.IndexFunc(gatewayNames, func(name string) bool { return !isConcerned(name) }))]
	o.round, o.asleep = round, map[string]bool{}
	for id, p := range o.side.clients {
		o.asleep[id] = p.dismissed || !p.isAwake() && !o.takesStep(id, connectionSteps...)
	}
}

// turnCarryingOn follows the manual for a fleet whose devices are connected already.
func (o *operator) turnCarryingOn(ctx context.Context) error {
	if !o.history.LateCarrying {
		return nil
	}
	o.beginRound(nil)
	for _, cluster := range clusters {
		if err := o.insist(ctx, "cluster set "+cluster+" --carry-sessions --wait all"); err != nil {
			return err
		}
	}
	i := slices.IndexFunc(o.history.Clients, func(c Client) bool { return !c.Application && c.Session == Lasting })
	if o.history.Stated && i >= 0 {
		p := o.side.clients[o.history.Clients[i].ID]
		filters := strings.ReplaceAll(strings.Join(p.listFilters(), ","), p.ID, "{key}")
		o.runLogged(ctx, "cluster set "+clusters[0]+" --wait all --device-subscriptions "+filters)
	}
	return nil
}

// playStep carries out a step. Turnout may refuse it. An error means that the play cannot go on.
func (o *operator) playStep(ctx context.Context, step Step) error {
	switch {
	case step.Do == Impersonate:
		o.impersonate(ctx, step.Who)
		return nil
	case !slices.Contains(operatorSteps, step.Do):
		return o.playFault(ctx, step)
	}
	outcome, err := o.playChange(ctx, step)
	o.Count(step.Do, outcome)
	return err
}

func (o *operator) playChange(ctx context.Context, step Step) (Outcome, error) {
	var r request
	switch step.Do {
	case Move:
		r = startMove(client.MoveSpec{From: findOtherCluster(step.What), To: step.What})
	case Revert:
		r = changeLastMove("revert")
	case Rebalance:
		r = startMove(client.MoveSpec{Kind: "rebalance", From: clusters[0], To: clusters[0]})
	case Assign:
		r = assignDevice(step.Who, step.What)
	case Rule:
		r = putRule(newRule(step.Who, step.What))
	case Apply:
		r = applyFleet(func(f *client.Fleet) { f.Rules = []client.Rule{newRule(step.Who, step.What)} })
	case Prune:
		r = applyFleet(func(f *client.Fleet) { delete(f.Clusters[clusters[0]].Addresses, step.Who) })
	case Reapply:
		r = applyFleet(func(*client.Fleet) {})
	case Restore:
		r = o.restoreBackup(o.backup)
	case Reload:
		_ = o.call(o.through, func(api *client.Client) error {
			o.moving = !haveMovesEnded(ctx, api)
			return nil
		})
		r = o.restoreBackup(o.saveBackup(ctx))
	case Confine:
		outcome := o.take(ctx, step, setOtherTopics(client.OtherTopics{Policy: "cluster", Cluster: step.What}))
		o.confined = outcome.isTaken()
		return outcome, nil
	case Drain, Remove, Retire:
		return o.emptyNode(ctx, step), nil
	case Evacuate:
		return o.evacuate(ctx, step), nil
	case AddNode:
		return o.addNode(ctx, step)
	case Dismiss:
		return o.dismiss(ctx, step)
	case Backup:
		o.backup = o.saveBackup(ctx)
		return judgeSuccess(o.backup != nil), nil
	case Upgrade:
		return judgeSuccess(o.runLogged(ctx, "gateway upgrade "+step.Who)), nil
	}
	return o.take(ctx, step, r), nil
}

func judgeSuccess(ok bool) Outcome { return map[bool]Outcome{true: Done, false: Refused}[ok] }

func (o *operator) runLogged(ctx context.Context, line string) (ok bool) {
	_, _, err := o.run(ctx, o.through, line)
	if err != nil {
		o.Logf("refused: %v", err)
	}
	return err == nil
}

// saveBackup returns nil if Turnout refuses.
func (o *operator) saveBackup(ctx context.Context) []byte {
	var backup bytes.Buffer
	if err := o.call(o.through, func(api *client.Client) error { return api.SaveSnapshot(ctx, &backup) }); err != nil {
		o.Logf("backup was refused: %v", err)
		return nil
	}
	return backup.Bytes()
}

func haveMovesEnded(ctx context.Context, api *client.Client) bool {
	moves, err := api.Moves(ctx)
	open := []string{"waiting", "running", "reverting"}
	return err == nil && (len(moves.Items) == 0 || !slices.Contains(open, moves.Items[0].State))
}

// follow waits for a while until the devices of a move or a drain have left, as --follow does.
func (o *operator) follow(ctx context.Context, step Step) {
	hasEnded := func(api *client.Client) bool {
		switch step.Do {
		case Move, Revert, Rebalance:
			return haveMovesEnded(ctx, api)
		case Drain:
			check, err := api.CheckStop(ctx, clusters[0], step.Who)
			return err == nil && !hasKind(check.Findings, "devices_connected")
		}
		return true
	}
	_ = o.call(o.through, func(api *client.Client) error {
		for end := time.Now().Add(patience / 3); ctx.Err() == nil && !hasEnded(api) && time.Now().Before(end); {
			pause(ctx, dryRunPause)
		}
		return nil
	})
}

// emptyNode drains a node, and then removes it or stops its broker if the step says so.
func (o *operator) emptyNode(ctx context.Context, step Step) Outcome {
	drain := Step{Do: Drain, Who: step.Who, Late: step.Late}
	outcome := o.take(ctx, drain, setDraining(step.Who, true))
	if outcome.isTaken() {
		o.drained = step.Who
	}
	if step.Do == Drain || !outcome.isTaken() || o.brokers[step.Who] == nil {
		return outcome
	}
	o.follow(ctx, drain)
	last := removeNode(step.Who)
	if step.Do == Retire {
		last = o.stopForGood(step.Who)
	}
	if outcome = o.take(ctx, step, last); !outcome.isTaken() {
		return outcome
	}
	if o.drained = ""; step.Do == Retire {
		o.noteRetirement(step, outcome)
		o.Count(removeStopped, o.take(ctx, Step{Do: removeStopped, Who: step.Who}, removeNode(step.Who)))
	}
	return outcome
}

// noteRetirement counts the stop of a broker as a fault, unless Turnout has called it safe.
func (o *operator) noteRetirement(step Step, outcome Outcome) {
	if outcome == Risked {
		o.side.note(func(r *Record, round int) {
			r.Outages = append(r.Outages, &Outage{Step: step, Round: round, Began: time.Now(), Ended: time.Now()})
		})
	}
}

// evacuate takes a cluster out of service as the manual says.
func (o *operator) evacuate(ctx context.Context, step Step) Outcome {
	move := Step{Do: Move, What: findOtherCluster(step.What), Late: step.Late}
	for _, r := range []request{setPolicy(move.What), startMove(client.MoveSpec{From: step.What, To: move.What})} {
		if outcome := o.take(ctx, move, r); outcome == Skipped || outcome == Refused {
			return outcome
		}
	}
	o.follow(ctx, move)
	return o.take(ctx, step, removeCluster(step.What))
}

// addNode waits until the connected applications have reached the new node, as their status would show.
func (o *operator) addNode(ctx context.Context, step Step) (Outcome, error) {
	b := o.brokers[spareNode]
	if b == nil {
		return Idle, nil
	}
	add := func(spec *client.ClusterSpec) { spec.Addresses[spareNode] = b.address() }
	outcome := o.take(ctx, step, editCluster(clusters[0], add))
	if !outcome.isTaken() {
		return outcome, nil
	}
	return outcome, harness.Eventually(ctx, "applications at the new node", func() (bool, string) {
		seen := b.listClients(ctx)
		for _, c := range o.history.Clients {
			if c.Application && o.side.clients[c.ID].conn.Load() != nil && !slices.Contains(seen, c.ID) {
				return false, c.ID
			}
		}
		return true, ""
	})
}

// dismiss removes an application. One that is connected keeps working until Turnout disconnects it. A heeding operator
// lets it unsubscribe and finish its messages first, if the dry run says that they would be lost.
func (o *operator) dismiss(ctx context.Context, step Step) (Outcome, error) {
	p := o.side.clients[step.Who]
	if p == nil {
		return Idle, nil
	}
	wasAwake, remove := p.isAwake(), removeApplication(p.ID)
	last, outcome := p.stopReconnecting(), Done
	if o.history.Heeds && last != nil {
		if findings, _ := o.runDry(ctx, step, remove, false); hasKind(findings, "application_queue") {
			p.subscribed = false
			err := last.await(ctx, last.unsubscribe(p.Filters...), applicationTimeout)
			outcome = judgeSuccess(err == nil && last.flush(ctx) == nil)
			o.Count(remedy, outcome)
		}
	}
	if outcome == Done {
		outcome = o.take(ctx, step, remove)
	}
	if last != nil {
		_ = last.disconnect(ctx, applicationTimeout) // Turnout has closed it, unless the application stays
		p.endAttempt(Broken)
	}
	if p.dismissed = outcome.isTaken(); wasAwake {
		return outcome, p.wake(ctx)
	}
	return outcome, nil
}

// ask sends a command to a sleeping device, wakes the device, and expects to see its reply.
func (o *operator) ask(ctx context.Context, device string) error {
	p := o.side.clients[device]
	if p == nil || p.isAwake() {
		return nil
	}
	payload, sent := o.side.noteSent(Step{Do: Ask, Who: sender, What: deviceTopic(device, "commands")})
	const wait = 15 * time.Second
	var result struct {
		Outcome string
		Reply   any
	}
	var command sync.WaitGroup
	before := p.replied.Load()
	command.Go(func() {
		out, _, _ := o.run(ctx, o.through, fmt.Sprint("device command ", device, " -o json --qos 1 --wait-reply ", wait), "--payload", payload)
		_ = json.Unmarshal([]byte(out), &result) // without an outcome, the command counts as refused
	})
	pause(ctx, 2*time.Second) // the command goes first
	err := p.wake(ctx)
	inTime := time.Since(sent.At) < wait/2
	command.Wait()
	accepted := slices.Contains([]string{"dispatched", "accepted", "offline"}, result.Outcome)
	if o.side.noteAnswer(sent, accepted); accepted && inTime && result.Reply == nil && p.replied.Load() > before {
		o.side.note(func(r *Record, _ int) { r.Unanswered = append(r.Unanswered, payload) })
	}
	return err
}

// readNotices notes the alarms, and who has come to which broker.
func (o *operator) readNotices(ctx context.Context) {
	var alarms struct{ Items []struct{ Name, Text string } }
	_ = o.get(ctx, o.through, "/v1/alarms", &alarms) // what the operator cannot read excuses nothing
	var wasWarned bool
	o.side.note(func(r *Record, _ int) {
		for _, a := range alarms.Items {
			if text := a.Name + ": " + a.Text; !slices.Contains(r.Alarms, text) {
				r.Alarms = append(r.Alarms, text)
			}
		}
		wasWarned = len(r.Warnings) > 0
	})
	if wasWarned {
		seen := map[string][]string{}
		for node, b := range o.brokers {
			seen[node] = slices.Compact(slices.Sorted(slices.Values(b.listClients(ctx))))
		}
		o.side.note(func(r *Record, _ int) { r.Seen = seen })
	}
	var outages []*Outage
	o.side.note(func(r *Record, _ int) { outages = r.Outages })
	for _, outage := range outages {
		if outage.Do == EmptyBroker {
			seen := o.brokers[outage.Who].listClients(ctx)
			o.side.note(func(*Record, int) { outage.SeenSince = seen[min(len(seen), len(outage.SeenBefore)):] })
		}
	}
}

// endRound undoes the steps that last for one round.
func (o *operator) endRound(ctx context.Context) error {
	if o.drained != "" {
		o.take(ctx, Step{Do: undrain, Who: o.drained}, setDraining(o.drained, false))
		o.drained = ""
	}
	return o.startKilled(ctx)
}
