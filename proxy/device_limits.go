package proxy

import (
	"time"

	"github.com/turnout-mqtt/turnout/proxy/internal/limit"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// DeviceGuards are the parts that keep one device from hurting the others. The exported ones are their reports.
type DeviceGuards struct {
	Offenders *limit.Offenders
	Kicks     *limit.Kicks

	loops  *limit.Loops
	limits *limit.Limits
}

// Guards returns what this gateway knows about devices that misbehave.
func (g *Gateway) Guards() *DeviceGuards { return &g.guards }

func newGuards(g *Gateway) DeviceGuards {
	var listeners []string
	for _, l := range g.cfg.Listeners {
		listeners = append(listeners, l.Name)
	}
	offenders := limit.NewOffenders()
	return DeviceGuards{
		Offenders: offenders, Kicks: limit.NewKicks(), loops: limit.NewLoops(offenders),
		limits: limit.New(g.tables, g.sessions, listeners, offenders),
	}
}

func (d *DeviceGuards) noteLeft(s *session.Session, cause relay.Cause, ending *session.Ending) {
	d.limits.NoteLeft(s, ending != nil && ending.Cause != relay.CauseDuplicate)
	if cause == relay.CauseUpstreamEnd || cause == relay.CauseUpstreamReset || cause == relay.CauseDuplicate ||
		s.GotDisconnect() {
		client := limit.Client{Key: s.Key, ClientID: s.ClientID(), IDTail: s.IDTail(), Cluster: s.Place.Cluster, Remote: s.Remote()}
		d.Kicks.Note(client, s.Since(), time.Now())
	}
}
