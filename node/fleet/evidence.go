package fleet

import (
	"context"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/proxy/health"
)

// callEvidence carries a health.Question and a health.Report. Both travel as byte strings, because they may name more
// nodes and devices than a page has items.
const callEvidence = "broker-evidence"

// TellMonitor sets where this gateway's evidence about brokers is. It must be called before the peer opens.
func (f *Fleet) TellMonitor(m *health.Monitor) { f.monitor = m }

func (f *Fleet) answerEvidence(_ context.Context, request []byte) ([]byte, error) {
	var q health.Question
	if err := cbor.Unmarshal(request, &q); err != nil || f.monitor == nil {
		return nil, err
	}
	return encode(f.monitor.Answer(q))
}

// GatherEvidence returns the reports of the gateways that answer. Those of older releases do not.
func (f *Fleet) GatherEvidence(ctx context.Context, q health.Question) (reports []health.Report) {
	request, _ := encode(q) // lists of numbers always encode
	answers, _ := askAll[[]byte](ctx, &f.gateways, callEvidence, request)
	for _, a := range answers {
		var r health.Report
		if cbor.Unmarshal(a.reply, &r) == nil {
			reports = append(reports, r)
		}
	}
	return reports
}

// listOwnFailures returns the broker nodes that this gateway cannot use.
func (f *Fleet) listOwnFailures() []health.NodeFailure {
	if f.monitor == nil {
		return f.entrance.NodeFailures()
	}
	return f.monitor.Failures()
}
