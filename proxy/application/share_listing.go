package application

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// MQTT does not mark the last retained message of a subscription. EMQX sends 1,000 a second for all its clients together,
// so a listing can pause for long, also before its first value. But it answers one client's filters in order. So the gateway
// subscribes to the first value again, and that echo ends the listing. This needs no rights beyond the shared filter.

const (
	maxListedBytes = 128 << 20 // of one member's values
	maxListingTime = 10 * time.Minute
	// lateValueTime is how long a gateway watches an empty listing, which has no echo to prove it.
	lateValueTime = 2 * time.Minute
)

// Packet identifiers of a listing.
const (
	idOfFilter = iota + 1
	idOfEcho
	idOfUnsubscribe
)

// valueListing reads the retained messages of a broker on a connection of its own. There only stored values have the retain
// flag. It asks for QoS 0, because a broker's queue for QoS 1 drops all but the first thousand.
type valueListing struct {
	conn    net.Conn
	in      *bufio.Reader
	out     []byte // goes out with the next ping
	version mqtt.Version
	filter  string
	timers  timers

	found               values
	count, bytes        int
	granted             bool
	echo                string // the topic of the first value
	echoed, echoRefused bool
}

// listValues returns the values of a broker. It waits patience for the first one. If one comes after it has returned none,
// another goroutine calls noteLate.
func (sh *Share) listValues(c *fsm.Cluster, k *link, patience time.Duration, noteLate func()) (values, error) {
	ctx, cancel := context.WithTimeout(sh.ctx, maxListingTime)
	conn, login, err := sh.opts.Dial(ctx, c, k.node, sh.topic.Credential)
	if err != nil {
		cancel()
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	l := &valueListing{
		conn: conn, in: bufio.NewReader(conn), version: k.version, filter: sh.topic.Filter, timers: sh.srv.timers, found: values{},
	}
	disconnect := func() {
		_, _ = conn.Write(mqtt.ClientDisconnect(l.version))
		cancel()
	}
	login.Version, login.CleanStart, login.ClientID = l.version, true, []byte(sh.key.ClientID[:22]+"l")
	if err = l.logIn(login); err == nil {
		err = l.readValues(ctx, patience)
	}
	if err != nil || l.count > 0 {
		disconnect()
		return l.found, err
	}
	sh.running.Go(func() {
		late := l.awaitLateValue(ctx)
		if disconnect(); late {
			noteLate()
		}
	})
	return values{}, nil
}

func (l *valueListing) logIn(login mqtt.Connect) error {
	_ = l.conn.SetDeadline(time.Now().Add(l.timers.hold))
	_, err := l.conn.Write(mqtt.AppendConnect(nil, login))
	if err == nil {
		_, err = readConnack(l.in, l.version)
	}
	return err
}

func (l *valueListing) queueRequest(t mqtt.PacketType, id uint16, filter string) {
	l.out = packet.Request{Type: t, ID: id, Filters: []packet.Filter{{Text: filter}}}.Append(l.out, l.version)
}

// readValues counts only the silence between two answered pings, because the broker may be frozen.
func (l *valueListing) readValues(ctx context.Context, patience time.Duration) error {
	l.queueRequest(mqtt.SUBSCRIBE, idOfFilter, l.filter)
	for before, silence := -1, time.Duration(0); ; before, silence = l.count, silence+listingPause {
		if err := l.readUntilPing(); err != nil {
			return err
		}
		switch {
		case l.count != before || !l.granted:
			silence = 0
		case l.echoed, l.count == 0 && silence >= patience, l.echoRefused && silence >= l.timers.stall:
			return nil
		case l.count > 0 && silence >= l.timers.stall:
			return errors.New("the broker does not finish sending them")
		}
		if len(l.out) == 0 && !pause(ctx, listingPause) {
			return ctx.Err()
		}
	}
}

// awaitLateValue reports whether a stored value arrives after all. EMQX sends those even after the UNSUBACK.
func (l *valueListing) awaitLateValue(ctx context.Context) bool {
	l.queueRequest(mqtt.UNSUBSCRIBE, idOfUnsubscribe, l.filter)
	for end := time.Now().Add(lateValueTime); l.readUntilPing() == nil && l.count == 0; {
		if time.Now().After(end) || !pause(ctx, l.timers.ping) {
			break
		}
	}
	return l.count > 0
}

func (l *valueListing) readUntilPing() error {
	_ = l.conn.SetDeadline(time.Now().Add(l.timers.stall))
	_, err := l.conn.Write(mqtt.AppendPing(l.out))
	l.out = nil
	for h := (packet.Header{}); err == nil && h.Type() != mqtt.PINGRESP; {
		if h, err = packet.ReadHeader(l.in); err == nil {
			err = l.readPacket(h)
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errors.New("the broker does not answer")
	}
	return err
}

func (l *valueListing) readPacket(h packet.Header) error {
	if l.bytes+h.Length > maxListedBytes {
		return fmt.Errorf("its retained values exceed %d MiB", maxListedBytes>>20)
	}
	body, err := packet.ReadBody(l.in, h)
	if err != nil {
		return err
	}
	switch h.Type() {
	case mqtt.SUBACK:
		ack, err := packet.ParseAck(h, body, l.version)
		refused := err != nil || ack.Code() >= mqtt.CodeUnspecifiedError
		if ack.ID == idOfEcho {
			l.echoRefused = refused
		} else if l.granted = true; refused {
			return errors.New("the broker refuses the filter")
		}
	case mqtt.PUBLISH:
		p, err := packet.ParsePublish(h, body, l.version)
		if err != nil {
			return err
		}
		return l.addValue(p, h.Length)
	}
	return nil
}

func (l *valueListing) addValue(p packet.Publish, size int) error {
	copied, _ := cutMark(&p)
	switch isEcho := string(p.Topic) == l.echo; {
	case isEcho && len(p.Payload) == 0 && !l.echoed: // the value may be deleted, so no echo would come
		return errNotNow
	case !p.Retain || len(p.Payload) == 0:
	case isEcho:
		l.echoed = true
	default:
		l.found[string(p.Topic)] = storedValue{p, copied.sent}
		if l.count, l.bytes = l.count+1, l.bytes+size+messageOverhead; l.count == 1 {
			l.echo = string(p.Topic)
			l.queueRequest(mqtt.SUBSCRIBE, idOfEcho, l.echo)
		}
	}
	return nil
}
