package handover

import (
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// Receiver adopts the sessions of the previous process. Use it and its batches from one goroutine at a time, and start
// or discard each batch before preparing the next.
type Receiver struct {
	gateway  *Gateway
	reserved int // places that new devices must leave to sessions that are yet to come
	closed   bool
}

// NewReceiver reserves IDs and places for the sessions of an offer. Call it before the gateway accepts devices.
func NewReceiver(g *Gateway, encodedOffer []byte) (*Receiver, error) {
	var o offer
	if err := decodeMessage(encodedOffer, &o); err != nil {
		return nil, fmt.Errorf("read offer: %w", err)
	}
	if err := g.Sessions.SkipIDs(o.IDLimit); err != nil {
		return nil, err
	}
	g.Sessions.Clock.Observe(o.Now)
	g.Admission.Reserve(int(o.Sessions))
	growDescriptorTable(2 * uint64(o.Sessions))
	return &Receiver{gateway: g, reserved: int(o.Sessions)}, nil
}

// growDescriptorTable makes room for n more descriptors, if it can. Linux doubles the table when it is full, and then
// waits for an RCU grace period: tens of milliseconds, which a frozen batch should not have to pay.
func growDescriptorTable(n uint64) {
	const others = 1024 // listeners, peers, files and new devices
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return
	}
	if fd, err := unix.FcntlInt(uintptr(unix.Stderr), unix.F_DUPFD_CLOEXEC, int(min(n+others, limit.Cur-1))); err == nil {
		_ = unix.Close(fd)
	}
}

// Close frees the places of sessions that did not come. It is idempotent.
func (r *Receiver) Close() {
	if !r.closed {
		r.gateway.Admission.Reserve(-r.reserved)
		r.closed, r.reserved = true, 0
		r.gateway.Finished()
	}
}

// Prepared is a batch that is sure to start. Call Start or Discard; only the first call counts.
type Prepared struct {
	receiver *Receiver
	state    batchState
	infos    []session.Info
	loop     *event.Loop
	files    []int
	conns    []*event.Conn // they own the first files
	settled  bool
}

// Prepare checks a batch and builds its connections, without touching their sockets. The gateway must be open. Prepare
// wipes state and owns files, also after an error.
func (r *Receiver) Prepare(state []byte, files []int) (*Prepared, error) {
	p := &Prepared{receiver: r, files: slices.Clone(files)}
	defer clear(state)
	defer p.state.wipeKeys()
	err := p.readState(state)
	if err == nil {
		err = p.restoreConns()
	}
	if err != nil {
		p.Discard()
		return nil, fmt.Errorf("prepare connections: %w", err)
	}
	return p, nil
}

func (p *Prepared) readState(encoded []byte) error {
	if err := decodeMessage(encoded, &p.state); err != nil {
		return err
	}
	if n := len(p.state.Sessions); len(p.files) != 2*n {
		return fmt.Errorf("%d connections came with %d file descriptors; check the limit of open files", n, len(p.files))
	}
	if slices.ContainsFunc(p.state.Records, func(r Record) bool { return r.Queue > Confirmations }) {
		return fmt.Errorf("a record is for a queue above %d", Confirmations)
	}
	var last uint64
	for i := range p.state.Sessions {
		s := &p.state.Sessions[i]
		if s.ID <= last {
			return fmt.Errorf("connection %d follows connection %d", s.ID, last)
		}
		info, err := p.receiver.checkSession(s)
		if err != nil {
			return fmt.Errorf("connection %d: %w", s.ID, err)
		}
		last, p.infos = s.ID, append(p.infos, info)
	}
	return nil
}

func (r *Receiver) checkSession(s *sessionState) (session.Info, error) {
	secure := len(s.Relay[relay.FromDevice].Source.TLS) > 0
	needed := Listener{Name: s.Listener, WebSocket: s.WebSocket != nil, TLS: secure, TLSHandOver: secure}
	number := slices.Index(r.gateway.Listeners, needed)
	if number < 0 {
		return session.Info{}, fmt.Errorf("listener %q is missing or has another transport", s.Listener)
	}
	info := s.toInfo(uint8(number))
	if err := r.gateway.Sessions.CheckInherited(s.ID, &info); err != nil {
		return info, err
	}
	return info, s.validateStreams()
}

// restoreConns puts the batch on the loop with the fewest connections.
func (p *Prepared) restoreConns() error {
	g := p.receiver.gateway
	loops, err := g.findLoops()
	if err != nil {
		return err
	}
	p.loop = slices.MinFunc(loops, func(a, b *event.Loop) int { return a.Load() - b.Load() })
	ran := runOn(p.loop, func() {
		for i, fd := range p.files {
			s, direction := &p.state.Sessions[i/2], i%2
			var layer func(*event.Conn) event.Stream
			if direction == relay.FromDevice && s.WebSocket != nil {
				options := g.WebSocket(p.infos[i/2].Listener)
				layer = func(c *event.Conn) event.Stream { return websocket.RestoreStream(c, s.WebSocket, options) }
			}
			var c *event.Conn
			if c, err = p.loop.Restore(s.Relay[direction].Source, fd, layer); err != nil {
				return
			}
			p.conns = append(p.conns, c)
		}
	})
	if !ran {
		return errClosed
	}
	return err
}

// Sessions returns the number of sessions in the batch.
func (p *Prepared) Sessions() int { return len(p.infos) }

// Discard closes this process's descriptors. The old process can resume the sessions.
func (p *Prepared) Discard() {
	if p.settled {
		return
	}
	p.settled = true
	releaseConns := func() {
		for _, c := range p.conns {
			c.Release()
		}
	}
	if len(p.conns) > 0 && runOn(p.loop, releaseConns) {
		p.files = p.files[len(p.conns):]
	}
	for _, fd := range p.files {
		_ = unix.Close(fd) // nothing was written
	}
}

// Start continues the sessions, after "go". They count towards max_sessions, but no limit refuses them.
func (p *Prepared) Start() {
	if p.settled || !runOn(p.loop, p.startSessions) {
		p.Discard()
		return
	}
	p.settled = true
	p.logSessions()
	g := p.receiver.gateway
	for _, c := range p.state.Closings {
		if c.Paced {
			g.Evictions.RequestEnding(c.ID, c.Ending)
		} else if s := g.Sessions.Get(c.ID); s != nil {
			s.Close(&c.Ending)
		}
	}
	for _, record := range p.state.Records {
		g.Enqueue(record)
	}
}

func (p *Prepared) startSessions() {
	r, g := p.receiver, p.receiver.gateway
	expected := min(r.reserved, len(p.infos))
	r.reserved -= expected
	g.Admission.Enter(len(p.infos))
	g.Admission.Reserve(-expected)
	for i, info := range p.infos {
		st := &p.state.Sessions[i]
		pair := relay.Pair{Device: p.conns[2*i], Upstream: p.conns[2*i+1], Tally: g.Tally(st.Cluster), Rules: g.Rules}
		if st.Tap != nil {
			owner := fsm.SessionOwner{Key: st.Key, Tenant: st.Tenant, ClientID: st.ClientID}
			at := fsm.Place{Cluster: st.Cluster, Node: st.Node}
			pair.Tally = pair.Tally.WithTap(g.Carrier.RestoreTap(st.Tap, owner, at, st.Version))
		}
		s := g.Sessions.Inherit(st.ID, info, pair, &st.Relay)
		s.RestoreMessages(st.Messages[0], st.Messages[1])
		if g.Limits != nil {
			g.Limits.Attach(s, st.Debts)
		}
		g.Evictions.Inherited(s, st.Returns)
		g.Began(s)
	}
}

// logSessions puts the CONNECTs back into the connection log.
// They are no news, so the event stream and the webhook do not get them.
func (p *Prepared) logSessions() {
	g := p.receiver.gateway
	if g.Log == nil {
		return
	}
	topo, entries := g.Tables.Topology(), make([]connlog.Entry, len(p.infos))
	for i := range entries {
		s := &p.state.Sessions[i]
		since := time.Unix(0, s.Since)
		entries[i] = connlog.Entry{
			Event: connlog.Connected, Reason: "accepted", Key: string(s.Key), ClientID: s.ClientID, Username: s.Username,
			Source: s.Remote, Listener: s.Listener, Protocol: s.Version.String(), Begun: int64(s.Begun),
			First: since, Last: since,
		}
		if c := topo.ClusterByID(s.Cluster); c != nil {
			node, _ := c.Node(s.Node)
			entries[i].Cluster, entries[i].Node = string(c.Name), string(node.Name)
		}
	}
	g.Log.AddInherited(entries)
}
