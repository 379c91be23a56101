package api

import (
	"context"
	"net/http"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Assessor says what changes would cost. Its errors are *fsm.Error. Only a dry run, or a change that concerns a
// shared topic, may take the time to log in at brokers.
type Assessor interface {
	// AssessCommands assesses commands that are given together. It fails where the tables would refuse one.
	AssessCommands(ctx context.Context, commands []fsm.Command, dryRun bool) (*client.Assessment, error)
	// AssessList begins the assessment of many device records. add takes each record as it will be, nil if it is deleted.
	AssessList(dryRun bool) (add func(fsm.DeviceKey, *fsm.Device), finish func(context.Context) *client.Assessment)
	// CheckStop says what still depends on a node, or with node 0 on a cluster.
	CheckStop(ctx context.Context, cluster fsm.ClusterID, node fsm.NodeID) (client.StopCheck, error)
}

// ChangeParams are those of a write that has an assessment.
type ChangeParams struct {
	WriteParams
	DryRun bool `query:"dry_run" doc:"true: change nothing, and return the assessment"`
	Force  bool `query:"force" doc:"true: make the change although a finding blocks it"`
}

func (a *API) registerStopChecks() {
	const summary = "Say whether it is safe to stop the brokers, and what still waits there"
	register(a, RoleRead, read("check-cluster-stop", "/v1/clusters/{cluster}/stop-check", summary),
		func(ctx context.Context, in *ClusterPath) (*answer[client.StopCheck], error) {
			c, p := a.cluster(in.Cluster)
			if p != nil {
				return nil, p
			}
			return a.checkStop(ctx, c.ID, 0)
		})
	register(a, RoleRead, read("check-node-stop", "/v1/clusters/{cluster}/nodes/{node}/stop-check", summary),
		func(ctx context.Context, in *NodePath) (*answer[client.StopCheck], error) {
			c, n, p := a.node(in)
			if p != nil {
				return nil, p
			}
			return a.checkStop(ctx, c.ID, n.ID)
		})
}

func (a *API) checkStop(ctx context.Context, cluster fsm.ClusterID, node fsm.NodeID) (*answer[client.StopCheck], error) {
	if a.opts.Assessor == nil {
		return nil, errNoAssessor()
	}
	if a.catchUp(ctx) != nil { // "safe" must not come from stale tables
		return nil, newProblem(http.StatusServiceUnavailable, client.CodeNoLeader,
			"without a leader, it is not known what waits at the brokers").with("Retry-After", "1")
	}
	index := a.tables.Index()
	out, err := a.opts.Assessor.CheckStop(ctx, cluster, node)
	if err != nil {
		return nil, err
	}
	return list(index, out), nil
}

func errNoAssessor() error {
	return fsm.NewError(fsm.CodeUnsupported, "", "this gateway cannot assess changes")
}

// change assesses a command, and writes it unless this is a dry run or a finding blocks it.
func (a *API) change(
	ctx context.Context, cmd fsm.Command, p ChangeParams, before uint64, guarded bool,
) (*answer[client.WriteResult], error) {
	if _, bad := p.timeout(); bad != nil {
		return nil, bad
	}
	found, err := a.assess(ctx, []fsm.Command{cmd}, p.DryRun, p.Force)
	if err != nil {
		return nil, refusal(err, guarded)
	}
	return a.writeAssessed(ctx, cmd, found, p, before, guarded)
}

// writeAssessed ends a dry run, or writes a command. Either answer has the assessment.
func (a *API) writeAssessed(
	ctx context.Context, cmd fsm.Command, found *client.Assessment, p ChangeParams, before uint64, guarded bool,
) (*answer[client.WriteResult], error) {
	if p.DryRun {
		infoFrom(ctx).outcome = "dry_run"
		return list(a.tables.Index(), client.WriteResult{Assessment: found}), nil
	}
	out, err := a.write(ctx, cmd, p.WriteParams, before, guarded)
	if err == nil {
		out.Body.Assessment = omitEmpty(found)
	}
	return out, err
}

// assess returns the assessment of commands, or the reason not to write them. The assessment is nil for a write that
// the tables are going to refuse: the leader words that refusal.
func (a *API) assess(ctx context.Context, commands []fsm.Command, dryRun, force bool) (*client.Assessment, error) {
	if a.opts.Assessor == nil && dryRun {
		return nil, errNoAssessor()
	} else if a.opts.Assessor == nil {
		return nil, nil
	}
	// A change of the topology is rare, and may depend on what another gateway acknowledged a moment ago.
	if len(commands) != 1 || commands[0].Kind() != fsm.KindPutDevices && commands[0].Kind() != fsm.KindRemoveDevices {
		a.catchUpBriefly(ctx)
	}
	found, err := a.opts.Assessor.AssessCommands(ctx, commands, dryRun)
	if err != nil && dryRun && a.catchUp(ctx) == nil {
		found, err = a.opts.Assessor.AssessCommands(ctx, commands, dryRun)
	}
	switch {
	case err != nil && (dryRun || fsm.CodeOf(err) == fsm.CodeNoLeader):
		return nil, err
	case !dryRun && !force && found.Blocks():
		return nil, refuseLoss(found)
	}
	return found, nil
}

// catchUpBriefly is catchUp for a write, which reports the lack of a leader itself.
func (a *API) catchUpBriefly(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = a.catchUp(ctx)
}

// BlockedError says that a change was not made, because a finding blocks it.
type BlockedError struct {
	Assessment *client.Assessment
	New        []client.Finding // if not empty, the reason is that the request did not accept these
}

func (*BlockedError) Error() string { return "a finding blocks the change" }

// refuseLoss repeats the blocking findings as errors, for clients that know no assessments.
func refuseLoss(found *client.Assessment) *problem {
	p := newProblem(http.StatusConflict, client.CodeInUse,
		"nothing was changed, because messages would be lost or devices locked out; force makes the change all the same")
	for _, f := range found.Findings {
		if f.Blocks && len(p.Errors) < maxProblems {
			p.Errors = append(p.Errors, client.FieldError{Location: "query.force", Message: f.Text()})
		}
	}
	p.Assessment = found
	return p
}

// refuseNewFindings lists the findings that the request did not accept as errors.
func refuseNewFindings(e *BlockedError) *problem {
	p := newProblem(http.StatusConflict, client.CodeInUse,
		"nothing was changed, because there are findings that were not accepted; repeat the dry run")
	for _, f := range e.New[:min(len(e.New), maxProblems)] {
		p.Errors = append(p.Errors, client.FieldError{Location: "query.accept", Message: f.Text()})
	}
	p.Assessment = e.Assessment
	return p
}

// omitEmpty returns nil for an assessment that says nothing.
func omitEmpty(found *client.Assessment) *client.Assessment {
	if found == nil || len(found.Findings)+len(found.Relocations) == 0 {
		return nil
	}
	return found
}
