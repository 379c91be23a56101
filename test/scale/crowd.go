package main

import (
	"context"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

const (
	// maxConnecting is how many devices may wait for their CONNACK, as a load balancer would limit them.
	maxConnecting = 2000
	connectTick   = 10 * time.Millisecond
)

type deviceState uint8

const (
	offline deviceState = iota
	connecting
	online
)

type device struct {
	state     deviceState
	staysAway bool // after its next disconnect
	gateway   uint16
	broker    uint16 // port
}

// backend is a gateway as the load balancer sees it.
type backend struct {
	port     uint16
	disabled bool
	devices  int
	link     *agent.Link // takes simulated connects
}

// tally is what devices, brokers and loop meters have reported during a step.
type tally struct {
	closed, failed, wills int
	closedBySecond        map[int64]int
	spans                 map[agent.Kind][]span
	arrivals              []time.Duration // at brokers, since began
	began                 time.Time
}

type waitingDevice struct {
	number uint32
	due    int64 // Unix time in nanoseconds
}

// crowd knows the state of every device. It connects those that are offline to the gateway with the fewest connections.
type crowd struct {
	options

	mu         sync.Mutex
	devices    []device
	waiting    []waitingDevice
	connecting int
	backends   []backend
	workers    []*agent.Link
	agents     map[*agent.Link]agent.Message // the Hello of each running gateway process
	tally      tally
}

// withLock calls f under c.mu.
func (c *crowd) withLock(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func newTally() tally {
	return tally{closedBySecond: map[int64]int{}, spans: map[agent.Kind][]span{}, began: time.Now()}
}

// serveLink follows the reports of one process until it ends.
func (c *crowd) serveLink(conn net.Conn) {
	link := agent.NewLink(conn)
	link.Receive(func(m agent.Message) { c.withLock(func() { c.noteReport(link, m) }) })
	c.withLock(func() { delete(c.agents, link) })
}

func (c *crowd) noteReport(link *agent.Link, m agent.Message) {
	switch t := &c.tally; m.Kind {
	case agent.Hello:
		if m.Port == 0 {
			c.workers = append(c.workers, link)
		} else {
			c.agents[link] = m
		}
	case agent.Listening:
		c.backends[slices.IndexFunc(c.backends, func(b backend) bool { return b.port == c.agents[link].Port })].link = link
	case agent.Accepted:
		c.devices[m.Value].state = online
		c.connecting--
	case agent.Closed:
		c.noteClosed(m.Value)
	case agent.AtBroker:
		c.devices[m.Value].broker = m.Port
		t.arrivals = append(t.arrivals, time.Since(t.began))
	case agent.Will:
		t.wills++
	default:
		if c.favour && m.Kind != agent.Stall && c.agents[link].Port != c.backends[0].port {
			return
		}
		from, to := m.ReadSpan(time.Now())
		t.spans[m.Kind] = append(t.spans[m.Kind], span{from, to})
		if c.favour && m.Kind == agent.Stall {
			link.Send(agent.Favoured, 0, c.findFavouredGroup())
		}
	}
}

// findFavouredGroup returns the process group of the first gateway, or 0 if that does not run.
func (c *crowd) findFavouredGroup() uint32 {
	for _, hello := range c.agents {
		if group, err := syscall.Getpgid(int(hello.Value)); err == nil && hello.Port == c.backends[0].port {
			return uint32(group)
		}
	}
	return 0
}

func (c *crowd) noteClosed(number uint32) {
	d, now := &c.devices[number], time.Now()
	if d.state == connecting {
		c.connecting--
		c.tally.failed++
	} else {
		c.tally.closed++
		c.tally.closedBySecond[now.Unix()]++
	}
	c.backends[d.gateway].devices--
	if d.state = offline; !d.staysAway {
		c.waiting = append(c.waiting, waitingDevice{number, now.Add(c.reconnect).UnixNano()})
	}
}

// cutSimulated does for the simulated sockets of an ended gateway what the kernel does for real ones.
func (c *crowd) cutSimulated(gateway int) {
	for i, d := range c.devices {
		if c.simulated && int(d.gateway) == gateway && d.state != offline {
			c.noteClosed(uint32(i))
			c.tally.wills++
		}
	}
}

// listProcesses returns the PIDs of a gateway. There are two during an upgrade.
func (c *crowd) listProcesses(gateway int) (pids []int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, hello := range c.agents {
		if hello.Port == c.backends[gateway].port {
			pids = append(pids, int(hello.Value))
		}
	}
	return pids
}

func (c *crowd) keepConnecting(ctx context.Context) {
	for last := time.Now(); ctx.Err() == nil; time.Sleep(connectTick) {
		now := time.Now()
		c.withLock(func() { c.connectDue(now, max(1, int(now.Sub(last).Seconds()*float64(c.connectRate)))) })
		last = now
	}
}

func (c *crowd) connectDue(now time.Time, most int) {
	limit := min(maxConnecting, 1+c.connectRate/10) // so an overloaded machine slows the devices down
	for ; most > 0 && c.connecting < limit && len(c.waiting) > 0 && c.waiting[0].due <= now.UnixNano(); most-- {
		best := -1
		for i, b := range c.backends {
			if !b.disabled && (best < 0 || b.devices < c.backends[best].devices) {
				best = i
			}
		}
		number, b := c.waiting[0].number, &c.backends[best]
		c.devices[number].state, c.devices[number].gateway = connecting, uint16(best)
		c.waiting = c.waiting[1:]
		c.connecting++
		b.devices++
		link := b.link
		if !c.simulated {
			link = c.workers[int(number)%len(c.workers)]
		}
		link.Send(agent.Connect, b.port, number)
	}
}
