package onebroker

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// request is one call of the admin API. With DryRun, it only returns the assessment.
type request func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error)

var (
	errNothingToDo = errors.New("nothing to do")
	disconnect     = &client.CloseOrder{Mode: "disconnect"}
)

func assessed(res client.WriteResult, err error) (*client.Assessment, error) {
	return res.Assessment, err
}

func hasCode(err error, code string) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && p.Code == code
}

func isUnanswered(err error) bool {
	_, is := errors.AsType[*url.Error](err)
	return is
}

// startMove cancels an earlier move that does not end. That happens when it expects a device that has gone to sleep.
func startMove(spec client.MoveSpec) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		if spec.Force = w.Force; !w.DryRun {
			res, err := api.StartMove(ctx, spec, client.WriteOptions{})
			return res.Assessment, err
		}
		plan, err := api.PlanMove(ctx, spec)
		for tries := 0; hasCode(err, client.CodeInUse) && tries < 5; tries++ {
			if pause(ctx, time.Second); tries == 3 {
				_, _ = changeLastMove("cancel")(ctx, api, client.WriteOptions{}) // or the next plan fails too
			}
			plan, err = api.PlanMove(ctx, spec)
		}
		switch {
		case err == nil && plan.Devices == 0:
			err = errNothingToDo
		case plan.Refusal != "":
			err = errors.New(plan.Refusal)
		}
		return plan.Assessment, err
	}
}

func changeLastMove(action string) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		moves, err := api.Moves(ctx)
		if err != nil || len(moves.Items) == 0 {
			return nil, cmp.Or(err, errNothingToDo)
		}
		return assessed(api.ChangeMove(ctx, moves.Items[0].ID, action, w))
	}
}

func assignDevice(device, cluster string) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		return assessed(api.PatchDevice(ctx, device, client.DevicePatch{Cluster: &cluster, Close: disconnect}, w))
	}
}

func newRule(device, cluster string) client.Rule {
	return client.Rule{Name: device, Match: client.RuleMatch{ClientID: device}, Cluster: cluster}
}

func putRule(rule client.Rule) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		return assessed(api.PutRule(ctx, rule.Name, rule, client.RuleWrite{WriteOptions: w}))
	}
}

// applyFleet exports the fleet file, edits it and applies it.
func applyFleet(edit func(*client.Fleet)) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		file, err := api.ExportFleet(ctx)
		if err != nil {
			return nil, err
		}
		edit(&file)
		res, err := api.ApplyFleet(ctx, file, client.ApplyOptions{Prune: true}, w)
		return res.Assessment, err
	}
}

func editCluster(name string, edit func(*client.ClusterSpec)) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		file, err := api.ExportFleet(ctx)
		spec, exists := file.Clusters[name]
		if !exists {
			return nil, cmp.Or(err, errNothingToDo)
		}
		edit(&spec)
		return assessed(api.PutCluster(ctx, name, spec, w))
	}
}

func removeNode(node string) request {
	return editCluster(clusters[0], func(spec *client.ClusterSpec) { delete(spec.Addresses, node) })
}

func removeCluster(name string) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		return assessed(api.DeleteCluster(ctx, name, w))
	}
}

func setDraining(node string, draining bool) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		patch := client.NodePatch{Draining: &draining}
		if draining {
			patch.Close = disconnect
		}
		return assessed(api.PatchNode(ctx, clusters[0], node, patch, w))
	}
}

func setPolicy(cluster string) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		return assessed(api.PutPolicy(ctx, client.PolicyPut{Policy: "cluster", Cluster: cluster}, w))
	}
}

func setOtherTopics(to client.OtherTopics) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		return assessed(api.PatchSettings(ctx, client.SettingsPatch{OtherTopics: &to}, w))
	}
}

func removeApplication(clientID string) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		list, err := api.Applications(ctx)
		i := slices.IndexFunc(list.Items, func(a client.Application) bool { return a.ClientID == clientID })
		if i < 0 {
			return nil, cmp.Or(err, errNothingToDo)
		}
		res, err := api.RemoveApplication(ctx, list.Items[i].ID, w)
		if !w.DryRun && hasCode(err, client.CodeUnreachable) {
			err = nil // the record is gone, and a killed gateway did not confirm
		}
		return res.Assessment, err
	}
}

// restoreBackup tries each gateway, because only the leader restores.
func (o *operator) restoreBackup(backup []byte) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		if backup == nil {
			return nil, errNothingToDo
		}
		var res client.RestoreResult
		restore := func(api *client.Client) (err error) {
			ctx, cancel := context.WithTimeout(ctx, applicationTimeout)
			defer cancel()
			options := client.RestoreOptions{DryRun: w.DryRun, Force: w.Force}
			if !w.DryRun {
				options.Accept = o.accepted
			}
			res, err = api.RestoreSnapshot(ctx, bytes.NewReader(backup), options)
			return err
		}
		err := restore(api)
		for _, name := range gatewayNames {
			if !isUnanswered(err) && !hasCode(err, client.CodeNotLeader) {
				break
			}
			// A silent leader may have restored, so the answer of a follower does not replace its error.
			if next := o.call(name, restore); !hasCode(next, client.CodeNotLeader) {
				err = next
			}
		}
		return res.Assessment, err
	}
}

// stopForGood has the stop check for its dry run. Whatever makes a stop unsafe counts as a loss.
func (o *operator) stopForGood(node string) request {
	return func(ctx context.Context, api *client.Client, w client.WriteOptions) (*client.Assessment, error) {
		if !w.DryRun {
			o.stopped.Store(node, true)
			return nil, o.brokers[node].process().Stop(ctx)
		}
		check, err := api.CheckStop(ctx, clusters[0], node)
		if check.Safe {
			return &client.Assessment{}, err
		}
		for i := range check.Findings {
			check.Findings[i].Severity = client.SeverityLoss
		}
		return &client.Assessment{Findings: check.Findings}, err
	}
}
