package tracing

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/proxy"
)

// poller fetches the lines of one trace from one gateway.
type poller struct {
	gateways *rpc.Gateways
	id       fsm.GatewayID
	name     string
	request  proxy.TraceRequest

	epoch, next uint64             // of the last batch
	heard       time.Time          // when the gateway last gave all its lines
	flooded     bool               // the last batch was only a sample
	failure     string             // why the last poll failed
	lines       []client.TraceLine // that the reader has not taken yet
}

// followGateway polls until ctx ends. Then it stops the trace and delivers the last lines.
func (p *poller) followGateway(ctx context.Context, out chan<- []client.TraceLine) {
	for !p.request.Stop {
		if len(p.lines) > 0 {
			select {
			case out <- p.lines:
				p.lines = nil
			case <-time.After(pollPause):
			}
		}
		pause := pollPause
		if p.flooded {
			pause = floodPause
		}
		p.request.Stop = !sleep.For(ctx, pause)
		p.pollOnce(ctx)
	}
	if len(p.lines) > 0 {
		out <- p.lines
	}
}

// pollOnce outlasts ctx, because an abandoned answer would lose its lines.
func (p *poller) pollOnce(ctx context.Context) {
	p.request.Hold = len(p.lines) > 0 && !p.request.Stop
	reply, err := pollCall.Ask(context.WithoutCancel(ctx), p.gateways, p.id, p.request)
	failure := ""
	switch {
	case errors.Is(err, fsm.ErrUnsupported):
		failure = "the gateway's release cannot trace"
	case err != nil:
		failure = "the gateway does not answer"
	case reply.Full:
		failure = "the gateway runs too many traces"
	default:
		p.addBatch(reply.Batch)
	}
	if failure != "" && failure != p.failure {
		p.addRemark(client.TraceGap, failure+"; its packets are not shown")
	}
	p.failure = failure
}

func (p *poller) addBatch(b proxy.TraceBatch) {
	switch {
	case p.epoch != 0 && b.Epoch != p.epoch:
		p.addRemark(client.TraceGap, "the gateway was restarted, upgraded or cut off; not shown are its packets of the last "+
			time.Since(p.heard).Round(time.Millisecond).String()+", and connections that an old process still drains")
		p.next = 0
	case p.failure != "":
		p.addRemark(client.TraceNote, "the gateway's packets are shown again")
	}
	if b.From > p.next { // an answer was lost
		p.addLine(&proxy.TraceLine{Time: time.Now().UnixNano(), Kind: client.TraceDropped, Count: b.From - p.next})
	}
	for i := range b.Lines {
		p.addLine(&b.Lines[i])
	}
	p.flooded = float64(b.To-b.From) > floodRate*max(time.Since(p.heard), pollPause).Seconds()
	if p.epoch, p.next = b.Epoch, b.To; !p.request.Hold {
		p.heard = time.Now()
	}
}

func (p *poller) addRemark(kind, text string) {
	p.addLine(&proxy.TraceLine{Time: time.Now().UnixNano(), Kind: kind, Text: text})
}

func (p *poller) addLine(l *proxy.TraceLine) {
	if p.name == "" {
		row, _ := p.gateways.Tables.Topology().Gateway(p.id)
		p.name = cmp.Or(row.Name, string(p.id))
	}
	out := client.TraceLine{
		Time: time.Unix(0, l.Time).UTC(), Kind: l.Kind, Text: l.Text, Count: l.Count, Gateway: p.name, Remote: l.Remote,
		Cluster: string(l.Cluster), Protocol: l.Protocol, Type: l.Type, Size: l.Size, Payload: l.Payload,
		Redacted: l.Redacted, Fields: make([]client.TraceField, len(l.Fields)),
	}
	for i, f := range l.Fields {
		out.Fields[i] = client.TraceField(f)
	}
	if l.ToClient {
		out.Direction = client.TraceOut
	} else if l.Kind == client.TracePacket {
		out.Direction = client.TraceIn
	}
	p.lines = append(p.lines, out)
}
