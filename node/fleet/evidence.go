package fleet

import (
	"context"
	"errors"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

// evidenceCall carries a health.Question and a health.Report. Both travel as byte strings, because they may name more
// nodes and devices than a page has items.
var evidenceCall = rpc.Method[[]byte, []byte]{Name: "broker-evidence"}

// maxEvidenceNodes is how many nodes one call asks about. They take up to 40 KB, which leaves room for the alarms.
const maxEvidenceNodes = 8000

func (f *Fleet) answerEvidence(_ context.Context, request []byte) ([]byte, error) {
	var q health.Question
	if err := cbor.Unmarshal(request, &q); err != nil || f.monitor == nil {
		return nil, err
	}
	return rpc.CBOR.Marshal(f.monitor.Answer(q))
}

// GatherEvidence returns the reports of the gateways that answer. Those of older releases do not. If another running
// gateway gives no answer, the last report is Silent.
func (f *Fleet) GatherEvidence(ctx context.Context, q health.Question) (reports []health.Report) {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	ask := func(ctx context.Context, id fsm.GatewayID) (health.Report, error) {
		return f.askForEvidence(ctx, id, q)
	}
	silent := false
	for _, a := range rpc.Gather(ctx, f.gateways.Roster(), rpc.MaxAtOnce, ask) {
		if a.Err == nil {
			reports = append(reports, a.Reply)
		} else if !errors.Is(a.Err, fsm.ErrUnsupported) && f.gateways.Alive(a.Gateway) {
			silent = true
		}
	}
	if silent {
		reports = append(reports, health.Report{Silent: true})
	}
	return reports
}

// askForEvidence asks one gateway, in several calls if the question names many nodes.
func (f *Fleet) askForEvidence(ctx context.Context, id fsm.GatewayID, q health.Question) (r health.Report, _ error) {
	for nodes := q.Nodes; ; {
		n := min(len(nodes), maxEvidenceNodes)
		q.Nodes, nodes = nodes[:n], nodes[n:]
		request, _ := rpc.CBOR.Marshal(q) // lists of numbers always encode
		reply, err := evidenceCall.Ask(ctx, &f.gateways, id, request)
		if err == nil && len(reply) > 0 { // a gateway without a monitor has no evidence
			err = cbor.Unmarshal(reply, &r) // adds to the maps of earlier answers
		}
		if err != nil || len(nodes) == 0 {
			return r, err
		}
	}
}

// listOwnFailures returns the broker nodes that this gateway cannot use.
func (f *Fleet) listOwnFailures() []health.NodeFailure {
	if f.monitor == nil {
		return f.entrance.NodeFailures()
	}
	return f.monitor.Failures()
}
