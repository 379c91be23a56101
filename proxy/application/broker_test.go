package application

import (
	"bufio"
	"context"
	"errors"
	"net"
	"sync"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// broker keeps filters and answers everything except messages, which the test sends and acknowledges.
type broker struct {
	mu sync.Mutex
	behaviour
	links    []*peer
	sessions map[string]map[string]bool // filters by client identifier
	store    *valueStore                // if set, it answers messages
	queue    []packet.Publish           // each PUBACK releases one
}

type behaviour struct {
	down, frozen, only311 bool
	refusal               byte
	denied                string // a filter
	offers                packet.Properties
	queued                *packet.Publish // follows the CONNACK of a resumed session
}

func (w *world) addNode(name string, how behaviour) (*broker, fsm.NodeChange) {
	b := &broker{behaviour: how, sessions: map[string]map[string]bool{}}
	w.brokers.Store(name+":1883", b)
	return b, tables.Up(name, name+":1883")
}

func (w *world) addBroker(name string, how behaviour) *broker {
	b, node := w.addNode(name, how)
	w.AddCluster(fsm.ClusterName(name), 1, node)
	synctest.Wait()
	return b
}

func (b *broker) behave(how behaviour) {
	b.mu.Lock()
	if b.behaviour = how; how.down {
		for _, p := range b.links {
			p.Close()
		}
	}
	b.mu.Unlock()
	synctest.Wait()
}

func (b *broker) listLinks() []*peer {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.links
}

// link returns the newest accepted connection.
func (b *broker) link() *peer { return b.listLinks()[len(b.listLinks())-1] }

func (b *broker) has(filter string) bool {
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.sessions["app"][filter]
}

func (w *world) dialBroker(_ context.Context, _ *fsm.Cluster, n fsm.Node, _ []byte) (net.Conn, error) {
	found, _ := w.brokers.Load(n.Address)
	b := found.(*broker)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.down {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	p := newPeer(w.t, near, 0)
	p.node = n.Name
	go p.readPackets(bufio.NewReader(p), func(r received) bool { return b.answerInOrder(p, r) })
	return far, nil
}

func (b *broker) answerInOrder(p *peer, r received) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	reply, handled := b.answerPacket(p, r)
	if reply != nil {
		b.writeInOrder(p, reply)
	}
	return handled
}

// writeInOrder does not wait, because a pipe has no buffer. The caller holds b.mu.
func (b *broker) writeInOrder(p *peer, data []byte) {
	previous, written := p.written, make(chan struct{})
	p.written = written
	go func() {
		defer close(written)
		if previous != nil {
			<-previous
		}
		_, _ = p.Write(data)
	}()
}

// sendQueue sends messages on the newest link, with at most window of them unacknowledged. As at a real broker, no
// PINGRESP overtakes a message that has room in the window.
func (b *broker) sendQueue(messages []packet.Publish, window int) {
	p := b.link()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range messages[:window] {
		b.writeInOrder(p, m.Append(nil, p.version))
	}
	b.queue = messages[window:]
}

func (b *broker) answerPacket(p *peer, r received) (reply []byte, handled bool) {
	switch t := r.Type(); {
	case b.frozen:
		return nil, true
	case t == mqtt.CONNECT:
		return b.answerConnect(p, r), true
	case t == mqtt.PINGREQ:
		return []byte{0xD0, 0}, true
	case t == mqtt.SUBSCRIBE || t == mqtt.UNSUBSCRIBE:
		request, _ := packet.ParseRequest(r.Header, r.body, p.version)
		f := request.Filters[0]
		b.sessions[string(p.connect.ClientID)][f.Text] = t == mqtt.SUBSCRIBE && f.Text != b.denied
		if f.Text == b.denied {
			f.QoS = mqtt.CodeNotAuthorized
		}
		reply = packet.Ack{Type: t + 1, ID: request.ID, Codes: []byte{f.QoS}}.Append(nil, p.version)
		if b.store != nil && t == mqtt.SUBSCRIBE {
			reply = b.store.appendValues(reply, f)
		}
		return reply, true
	case t == mqtt.PUBLISH && b.store != nil:
		return b.store.answerPublish(p, r), true
	case t == mqtt.PUBACK && len(b.queue) > 0:
		reply, b.queue = b.queue[0].Append(nil, p.version), b.queue[1:]
	case t == mqtt.DISCONNECT:
		p.Close()
	}
	return reply, false
}

func (b *broker) answerConnect(p *peer, r received) []byte {
	c, err := mqtt.ParseConnect(append(r.Append(nil), r.body...), true)
	switch p.connect, p.version = c, c.Version; {
	case err != nil:
		p.t.Errorf("the gateway sent a bad CONNECT: %v", err)
	case b.only311 && c.Version == mqtt.V5:
		return []byte{0x20, 2, 0, 1}
	case b.refusal != 0:
		return []byte{0x20, 3, 0, b.refusal, 0}
	}
	id := string(c.ClientID)
	for _, old := range b.links {
		if string(old.connect.ClientID) == id {
			old.Close()
		}
	}
	present := b.sessions[id] != nil && !c.CleanStart
	if b.links = append(b.links, p); !present {
		b.sessions[id] = map[string]bool{}
	}
	reply := packet.AppendAcceptance(nil, c.Version, present, &b.offers)
	if present && b.queued != nil {
		reply = b.queued.Append(reply, c.Version)
	}
	return reply
}
