package fleet

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

// callEvidence carries a health.Question and a health.Report. Both travel as byte strings, because they may name more
// nodes and devices than a page has items.
const callEvidence = "broker-evidence"

// maxEvidenceNodes is how many nodes one call asks about. They take up to 40 KB, which leaves room for the alarms.
const maxEvidenceNodes = 8000

// TellMonitor sets where this gateway's evidence about brokers is. It must be called before the peer opens.
func (f *Fleet) TellMonitor(m *health.Monitor) { f.monitor = m }

func (f *Fleet) answerEvidence(_ context.Context, request []byte) ([]byte, error) {
	var q health.Question
	if err := cbor.Unmarshal(request, &q); err != nil || f.monitor == nil {
		return nil, err
	}
	return encode(f.monitor.Answer(q))
}

// GatherEvidence returns the reports of the gateways that answer. Those of older releases do not. If another running
// gateway gives no answer, the last report is Silent.
func (f *Fleet) GatherEvidence(ctx context.Context, q health.Question) (reports []health.Report) {
	ctx, cancel := context.WithTimeout(ctx, queryWait)
	defer cancel()
	var mu sync.Mutex // guards reports
	missing := f.each(ctx, f.roster(), func(ctx context.Context, id fsm.GatewayID) error {
		r, err := f.askForEvidence(ctx, id, q)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			reports = append(reports, r)
		}
		if errors.Is(err, fsm.ErrUnsupported) {
			return nil
		}
		return err
	})
	if slices.ContainsFunc(missing, f.isAlive) {
		reports = append(reports, health.Report{Silent: true})
	}
	return reports
}

// askForEvidence asks one gateway, in several calls if the question names many nodes.
func (f *Fleet) askForEvidence(ctx context.Context, id fsm.GatewayID, q health.Question) (r health.Report, _ error) {
	for nodes := q.Nodes; ; {
		n := min(len(nodes), maxEvidenceNodes)
		q.Nodes, nodes = nodes[:n], nodes[n:]
		request, _ := encode(q) // lists of numbers always encode
		reply, err := ask[[]byte](ctx, &f.gateways, id, callEvidence, request)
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
