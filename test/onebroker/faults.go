package onebroker

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// faultTimes say how long each fault lasts.
var faultTimes = map[Action]time.Duration{
	FreezeGateway: 4 * time.Second,
	StallGateway:  22 * time.Second,
	CutGateway:    8 * time.Second,
	FreezeBroker:  2 * time.Second,
	RestartBroker: 2 * time.Second,
	EmptyBroker:   2 * time.Second,
	StopBroker:    13 * time.Second,
}

// playFault returns when the fault is over. A killed gateway stays down until the round ends.
func (o *operator) playFault(ctx context.Context, step Step) (err error) {
	g, b := o.gateways[step.Who], o.brokers[step.Who]
	if _, gone := o.stopped.Load(step.Who); g == nil && b == nil || gone {
		return nil
	}
	outage := &Outage{Step: step, Began: time.Now()}
	o.side.note(func(r *Record, round int) { outage.Round, r.Outages = round, append(r.Outages, outage) })
	defer o.side.note(func(*Record, int) { outage.Ended = time.Now() })
	last := func() error { pause(ctx, faultTimes[step.Do]); return nil }
	switch step.Do {
	case KillGateway:
		g.kill()
	case FreezeGateway, StallGateway:
		g.signal(syscall.SIGSTOP)
		err = last()
		g.signal(syscall.SIGCONT)
	case CutGateway:
		cut := harness.LinkBehaviour{Mode: harness.LinkBlackhole}
		err = errors.Join(o.network.Split([]string{step.Who}, cut), last(), o.network.All(harness.LinkBehaviour{}))
	case FreezeBroker:
		err = errors.Join(b.process().Pause(), last(), b.process().Continue())
	default:
		seen := b.listClients(ctx)
		held, err := b.stop(ctx, step.Do == EmptyBroker)
		if err != nil {
			return err
		}
		o.side.note(func(*Record, int) { outage.Held, outage.SeenBefore = held, seen })
		return errors.Join(last(), b.start(ctx))
	}
	return err
}

// impersonate makes a clean start as the guest. The first cluster refuses that user, so the session there must survive.
// A session in the second cluster would be the guest's to end.
func (o *operator) impersonate(ctx context.Context, device string) {
	if slices.Contains(o.brokers[clusters[1][:1]+"1"].listClients(ctx), device) || !o.asleep[device] {
		return
	}
	l := login{clientID: device, user: guest, version: 4, onMessage: func(m message) { o.side.noteMessage(guest, m) }}
	l.address = o.gateways[o.through].devices
	if c, err := sendConnect(l); err == nil && c.awaitConnack(deviceTimeout) == nil {
		pause(ctx, time.Second)
		_ = c.disconnect(ctx, deviceTimeout)
	}
}
