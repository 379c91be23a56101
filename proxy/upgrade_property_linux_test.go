package proxy

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/handover"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// randomPublishes returns at least so many bytes of PUBLISH packets of up to 256 KB.
func randomPublishes(r *rand.Rand, size int) (stream []byte) {
	content := rand.NewChaCha8([32]byte{byte(r.Uint32()), byte(r.Uint32())})
	for len(stream) < size {
		body := make([]byte, r.IntN(1<<r.IntN(19)))
		_, _ = content.Read(body)
		stream = append(binary.AppendUvarint(append(stream, 0x30), uint64(len(body))), body...)
	}
	return stream
}

// laggingConn holds back a random end of what it was given, so that frames and records stay incomplete.
type laggingConn struct {
	net.Conn
	random *rand.Rand // nil: nothing is held back
	held   []byte
}

func (c *laggingConn) Write(p []byte) (int, error) {
	c.held = append(c.held, p...)
	n := len(c.held)
	if c.random != nil {
		n -= min(n, c.random.IntN(1<<c.random.IntN(12)))
	}
	_, err := c.Conn.Write(c.held[:n])
	c.held = c.held[n:]
	return len(p), err
}

// joinLagging connects a device through a laggingConn, and returns both ends of its session.
func (x *lineage) joinLagging(r *rand.Rand, kind, id string, b *broker) (device, node net.Conn, lag *laggingConn) {
	over := x.t.Context().Done()
	b.setScript(func(v *brokerConn) { v.answer(accept5); <-over })
	lag = &laggingConn{Conn: x.dialTo(kind)}
	if device = lag; kind == "tls" || kind == "wss" {
		version := tls.VersionTLS12 + uint16(r.IntN(2))
		device = tls.Client(lag, &tls.Config{RootCAs: x.ca.roots(), ServerName: "mqtt.example.com", MaxVersion: version})
	}
	if kind == "ws" || kind == "wss" {
		frames, err := upgrade(device, entry{frames: rand.New(rand.NewPCG(r.Uint64(), 0))})
		x.check(err)
		device = frames
	}
	_, _ = device.Write(packet5(id))
	expect(x.t, device, accept5)
	lag.random = rand.New(rand.NewPCG(r.Uint64(), 0))
	return device, b.seen()[len(b.seen())-1].conn, lag
}

// failBatch lets a batch fail at a random step before "go".
func (x *lineage) failBatch(r *rand.Rand, b *handover.Batch) {
	defer b.Resume()
	state, files := b.State, b.Files
	switch step := r.IntN(4); {
	case step == 0:
		return
	case step == 1:
		x.prepare(b).Discard()
		return
	case step == 2 && len(files) > 0:
		files = files[:r.IntN(len(files))]
	default:
		state = state[:r.IntN(len(state))]
	}
	if _, err := x.receiver.Prepare(state, x.copyFiles(files...)); err == nil {
		x.t.Fatal("an incomplete batch was accepted")
	}
}

// upgradeWithFailures hands all sessions to a successor with other loops, either engine and another order of listeners.
func (x *lineage) upgradeWithFailures(r *rand.Rand) {
	x.change = func(g *Gateway) { g.traffic.loops = 1 + r.IntN(3) }
	x.cfg.IOUring = r.IntN(2) == 0
	x.cfg.Listeners = slices.Concat(x.cfg.Listeners[1:], x.cfg.Listeners[:1])
	for x.start(); r.IntN(3) == 0; x.start() {
		x.failBatch(r, x.freeze())
		x.abort()
	}
	for b := x.freeze(); b != nil; b = x.freeze() {
		for _, fd := range b.Files { // so that a stalled reader soon makes the gateway hold bytes
			x.check(syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, 64<<10))
		}
		if r.IntN(3) == 0 {
			x.failBatch(r, b)
		} else {
			x.pass(b)
		}
	}
	if result := x.finish(); len(result.Staying) > 0 {
		x.t.Fatalf("sessions stayed: %v", result.Staying)
	}
}

// TestStreamsSurviveHandOvers upgrades again and again while packets, frames and records are cut at random points and
// readers stall. Both ends must get exactly what was sent, and at last a DISCONNECT at a packet boundary.
func TestStreamsSurviveHandOvers(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { streamThroughUpgrades(t, rand.New(rand.NewPCG(seed, 28))) })
	}
}

func streamThroughUpgrades(t *testing.T, r *rand.Rand) {
	x, rounds := newLineage(t).start(), make([]chan struct{}, 16)
	for i := range rounds {
		rounds[i] = make(chan struct{})
	}
	awaitRound := func(i int) {
		select {
		case <-rounds[i]:
		case <-t.Context().Done():
		}
	}
	var streaming sync.WaitGroup
	verdicts, ends, sizes := make(chan error, 4*len(kinds)), [][2]net.Conn{}, map[string][2]uint64{}
	messages := map[string]uint64{} // by the name of the stream
	stream := func(name string, from, to net.Conn, flush func()) uint64 {
		data, stall := randomPublishes(r, 600<<10), r.IntN(2)*(len(rounds)-1)
		var counts mqtt.Counts
		new(mqtt.Framer).Feed(data, &counts)
		messages[name] = counts.Packets[mqtt.PUBLISH]
		cuts := []int{0, len(data)}
		for len(cuts) <= len(rounds) {
			cuts = append(cuts, r.IntN(len(data)))
		}
		slices.Sort(cuts)
		streaming.Go(func() {
			for i := range rounds {
				awaitRound(i)
				_, _ = from.Write(data[cuts[i]:cuts[i+1]])
			}
			flush()
		})
		go func() {
			awaitRound(stall)
			got := make([]byte, len(data))
			n, err := io.ReadFull(to, got)
			if !bytes.Equal(got[:n], data) {
				err = fmt.Errorf("%s: the stream differs; got %d of %d bytes and %v", name, n, len(data), err)
			}
			verdicts <- err
		}()
		return uint64(len(data))
	}
	for _, kind := range kinds {
		x.Assign(fsm.DeviceKey(kind+"-e1"), "east")
		for _, b := range []*broker{x.west, x.east} {
			id := kind + "-" + b.name
			device, node, lag := x.joinLagging(r, kind, id, b)
			deadline := x.now().Add(4 * patience) // for all rounds
			x.check(errors.Join(device.SetDeadline(deadline), node.SetDeadline(deadline)))
			up := stream("from "+id, device, node, func() { lag.random = nil; _, _ = lag.Write(nil) })
			sizes[id] = [2]uint64{up, uint64(len(accept5)) + stream("to "+id, node, device, func() {})}
			ends = append(ends, [2]net.Conn{device, node})
		}
	}
	want := x.listSessions()
	for _, round := range rounds {
		x.upgradeWithFailures(r)
		close(round) // so the last upgrade, too, finds the streams within a packet
	}
	for range cap(verdicts) {
		x.check(<-verdicts)
	}
	streaming.Wait()
	for i, s := range want {
		want[i].FromDevice, want[i].ToDevice = sizes[s.ClientID][0], sizes[s.ClientID][1]
		want[i].Messages = [2]uint64{messages["from "+s.ClientID], messages["to "+s.ClientID]}
	}
	eventually(t, "the same sessions with all bytes counted", func() bool { return slices.Equal(x.listSessions(), want) })
	for _, s := range want {
		x.gw.CloseSession(s.ID, fsm.CloseDisconnect, CloseAsked)
	}
	for _, e := range ends {
		expectEnd(t, e[1], mqtt.ClientDisconnect(mqtt.V5))
		expectEnd(t, e[0], disconnect5(mqtt.CodeAdministrativeAction))
	}
}
