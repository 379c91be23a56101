package peer

import "time"

// Abandon closes the peer port and gossip and cuts every connection with other gateways, for an exit that does not wait for Close: where a
// thread hangs in a write the kernel keeps the sockets of a process that has ended, and the others would wait for answers that nobody gives. It may be
// called beside Open and Close, which has still to be called if the process goes on, touches no disk, and waits for nothing longer than abandonWait.
func (p *Peer) Abandon() {
	p.life.Lock()
	p.abandoned = true
	exposed := p.exposed
	p.exposed = nil
	p.life.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, f := range exposed {
			f()
		}
		if c := p.raft.Load(); c != nil {
			c.stream.CloseAll()
		}
	}()
	select {
	case <-done:
	case <-time.After(abandonWait): // a goodbye of TLS to somebody who reads nothing; listeners come first
	}
}

// abandonWait bounds Abandon.
const abandonWait = time.Second

// expose has f called by Abandon, at once if that was before.
func (p *Peer) expose(f func()) {
	p.life.Lock()
	abandoned := p.abandoned
	if !abandoned {
		p.exposed = append(p.exposed, f)
	}
	p.life.Unlock()
	if abandoned {
		f()
	}
}
