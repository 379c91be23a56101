package onebroker

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// operator takes the steps that only Turnout's side has, with the command line, and notes what Turnout tells it.
type operator struct {
	*fleet
	side *side

	// These hold for one round.
	through string          // a gateway that no step concerns
	asleep  map[string]bool // clients that stay away
}

func (o *operator) beginRound(round []Step) {
	isConcerned := func(name string) bool { return slices.ContainsFunc(round, func(s Step) bool { return s.Who == name }) }
	o.through = gatewayNames[max(0, slices.IndexFunc(gatewayNames, func(name string) bool { return !isConcerned(name) }))]
	o.asleep = map[string]bool{}
	for id, p := range o.side.clients {
		o.asleep[id] = !p.isAwake() && !slices.ContainsFunc(selectSteps(round, connectionSteps...), func(s Step) bool { return s.Who == id })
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
	west, backup := clusters[0], filepath.Join(o.Dir, "backup")
	switch step.Do {
	case Move:
		o.runUnlessWarned(ctx, "move start --from "+clusters[1-slices.Index(clusters, step.What)]+" --to "+step.What)
	case Revert:
		var moves struct{ Items []struct{ ID int } }
		if o.get(ctx, o.through, "/v1/moves", &moves) == nil && len(moves.Items) > 0 {
			o.runLogged(ctx, fmt.Sprint("move revert ", moves.Items[0].ID))
		}
	case Assign:
		o.runLogged(ctx, "device assign "+step.Who+" "+step.What+" --close disconnect")
	case Rule:
		if _, _, err := o.run(ctx, o.through, "rule set "+step.Who+" --cluster "+step.What); err != nil {
			o.runLogged(ctx, "rule add "+step.Who+" --client-id "+step.Who+" --cluster "+step.What)
		}
	case Apply, Prune:
		return o.applyFile(ctx, step)
	case Drain:
		o.runLogged(ctx, "cluster node drain "+west+" "+step.Who+" --close disconnect")
	case AddNode:
		return o.addNode(ctx)
	case Rebalance:
		o.runUnlessWarned(ctx, "cluster rebalance "+west)
	case Remove:
		if o.runLogged(ctx, "cluster node drain "+west+" "+step.Who+" --close disconnect --follow") {
			o.runLogged(ctx, "cluster set "+west+" --remove-node "+step.Who)
		}
	case Backup:
		o.runLogged(ctx, "snapshot save "+backup+" --consistent")
	case Restore:
		o.restore(ctx, backup)
	case Upgrade:
		o.runLogged(ctx, "gateway upgrade "+step.Who)
	case Impersonate:
		o.impersonate(ctx, step.Who)
	default:
		return o.playFault(ctx, step)
	}
	return nil
}

func (o *operator) runLogged(ctx context.Context, line string) (ok bool) {
	_, _, err := o.run(ctx, o.through, line)
	if err != nil {
		o.Logf("refused: %v", err)
	}
	return err == nil
}

// runUnlessWarned makes a dry run first.
func (o *operator) runUnlessWarned(ctx context.Context, line string) {
	stdout, stderr, err := o.run(ctx, o.through, line+" --dry-run -o json")
	for tries := 0; strings.Contains(stderr, "in_use") && tries < 5; tries++ { // the previous move is about to end
		pause(ctx, time.Second)
		stdout, stderr, err = o.run(ctx, o.through, line+" --dry-run -o json")
	}
	var answer struct{ Assessment *client.Assessment }
	if err != nil || json.Unmarshal([]byte(stdout), &answer) != nil || answer.Assessment == nil {
		o.Logf("refused: %v: %s", err, stdout)
		return
	}
	for _, f := range answer.Assessment.Findings {
		if f.Severity != client.SeverityWarning && f.Kind != "gateways_silent" && f.Kind != "channel_untested" {
			if o.Logf("warned: %s: %s", f.Kind, f.Message); o.history.Heeds {
				return
			}
			o.noteNotice(DryRun, f.Kind)
		}
	}
	o.runLogged(ctx, line)
}

func (o *operator) noteNotice(source Source, text string) {
	o.side.note(func(r *Record, round int) {
		if n := (Notice{source, round, text}); !slices.Contains(r.Notices, n) {
			r.Notices = append(r.Notices, n)
		}
	})
}

// applyFile exports the fleet file, edits it and applies it.
func (o *operator) applyFile(ctx context.Context, step Step) error {
	var file struct {
		Clusters map[string]map[string]any `json:"clusters"`
		Rules    []any                     `json:"rules,omitzero"`
	}
	if err := o.get(ctx, o.through, "/v1/fleet:export", &file); err != nil {
		o.Logf("refused: %v", err)
		return nil
	}
	if addresses, ok := file.Clusters[clusters[0]]["addresses"].(map[string]any); step.Do == Apply {
		file.Rules = []any{map[string]any{"name": step.Who, "match": map[string]any{"client_id": step.Who}, "cluster": step.What}}
	} else if ok {
		delete(addresses, step.Who)
	}
	text, _ := json.Marshal(file)
	path := filepath.Join(o.Dir, "fleet.json")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		return err
	}
	o.runUnlessWarned(ctx, "apply --prune -f "+path)
	return nil
}

// addNode waits until the connected applications have reached the new node, as their status would show.
func (o *operator) addNode(ctx context.Context) error {
	b := o.brokers[spareNode]
	if b == nil || !o.runLogged(ctx, "cluster set "+clusters[0]+" --node "+spareNode+"="+b.address()) {
		return nil
	}
	return harness.Eventually(ctx, "applications at the new node", func() (bool, string) {
		seen := b.listClients(ctx)
		for _, c := range o.history.Clients {
			if c.Application && o.side.clients[c.ID].conn.Load() != nil && !slices.Contains(seen, c.ID) {
				return false, c.ID
			}
		}
		return true, ""
	})
}

// restore tries each gateway, because only the leader restores.
func (o *operator) restore(ctx context.Context, backup string) {
	var err error
	for _, name := range gatewayNames {
		if _, _, err = o.run(ctx, name, "snapshot restore "+backup+" --yes --timeout 5s"); err == nil {
			return
		}
	}
	o.Logf("refused: %v", err)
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

// readNotices notes the alarms, what moves say about retained messages, and who came to a broker after its outage.
func (o *operator) readNotices(ctx context.Context) {
	var alarms struct{ Items []struct{ Name, Text string } }
	_ = o.get(ctx, o.through, "/v1/alarms", &alarms) // what the operator cannot read excuses nothing
	for _, a := range alarms.Items {
		o.noteNotice(Alarm, a.Name+": "+a.Text)
	}
	var moves struct {
		Items []struct {
			Sessions struct {
				Reasons []struct{ About, Reason string }
			}
		}
	}
	_ = o.get(ctx, o.through, "/v1/moves", &moves)
	for _, m := range moves.Items {
		for _, r := range m.Sessions.Reasons {
			if r.Reason != "copied" {
				o.noteNotice(MoveReport, r.About+": "+r.Reason)
			}
		}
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
func (o *operator) endRound(ctx context.Context, round []Step) error {
	for _, step := range selectSteps(round, Drain) {
		o.runLogged(ctx, "cluster node undrain "+clusters[0]+" "+step.Who)
	}
	return o.startKilled(ctx)
}
