package channel

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"sync"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// session3 is a session of MQTT 3.1.1.
type session3 struct {
	client mqtt.Client
	ended  chan struct{} // closed when the connection was lost or close was called
	once   *sync.Once
}

// connect3 implements connector.
func connect3(ctx context.Context, conn *boundedConn, login mqttLogin) (mqttSession, driver.Result, bool) {
	ended, once := make(chan struct{}), new(sync.Once)
	o := mqtt.NewClientOptions()
	o.AddBroker("tcp://channel") // not dialed: the connection is there
	o.SetCustomOpenConnectionFn(func(*url.URL, mqtt.ClientOptions) (net.Conn, error) { return conn, nil })
	o.SetProtocolVersion(4)
	o.SetClientID(login.clientID)
	o.SetUsername(login.credential.Key)
	o.SetPassword(login.credential.Secret)
	o.SetCleanSession(true)
	o.SetAutoReconnect(false)
	o.SetConnectRetry(false)
	o.SetConnectTimeout(connectTimeout)
	o.SetKeepAlive(mqttKeepAlive * time.Second)
	o.SetPingTimeout(connectTimeout)
	o.SetWriteTimeout(mqttWriteTimeout)
	o.SetConnectionLostHandler(func(mqtt.Client, error) { once.Do(func() { close(ended) }) })
	if login.receive != nil {
		o.SetDefaultPublishHandler(func(_ mqtt.Client, m mqtt.Message) {
			login.receive(driver.Message{Topic: m.Topic(), Payload: m.Payload(), QoS: m.Qos(), Retain: m.Retained()})
		})
	}
	s := &session3{client: mqtt.NewClient(o), ended: ended, once: once}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	token := s.client.Connect()
	<-token.Done() // ends with ctx, which closes the connection
	late := !stop() || ctx.Err() != nil
	if token.Error() == nil && !late {
		return s, driver.Result{}, false
	}
	if token.Error() == nil {
		s.close()
	}
	_ = conn.Close()
	if t, ok := token.(*mqtt.ConnectToken); ok && !late {
		switch t.ReturnCode() {
		case packets.ErrRefusedBadUsernameOrPassword, packets.ErrRefusedNotAuthorised:
			return nil, mqttRefusal(true), false
		case packets.ErrRefusedServerUnavailable, packets.ErrRefusedIDRejected, packets.ErrRefusedBadProtocolVersion:
			return nil, mqttRefusal(false), false
		}
	}
	return nil, driver.Reject("channel unreachable"), false
}

// publish implements mqttSession.
func (s *session3) publish(ctx context.Context, m driver.Message) (driver.Result, bool) {
	switch err := s.awaitToken(ctx, s.client.Publish(m.Topic, m.QoS, m.Retain, m.Payload)); {
	case errors.Is(err, mqtt.ErrNotConnected):
		return driver.Reject("channel unreachable"), true
	case err != nil:
		return unacknowledged(err), true
	}
	r := driver.Result{Outcome: driver.Accepted, Detail: "the broker acknowledged it; MQTT 3.1.1 does not tell whether anybody is subscribed"}
	if m.QoS == 0 {
		r.Detail = "sent with QoS 0, which is not acknowledged"
	}
	if m.Expiry > 0 {
		r.Detail += "; MQTT 3.1.1 carries no expiry"
	}
	return r, false
}

// awaitToken waits for the end of an operation. The client may forget one that began while the connection broke.
func (s *session3) awaitToken(ctx context.Context, token mqtt.Token) error {
	select {
	case <-token.Done():
	case <-s.ended:
	case <-ctx.Done():
	}
	if isClosed(token.Done()) {
		return token.Error()
	}
	return cmp.Or(ctx.Err(), net.ErrClosed)
}

// subscribe implements mqttSession.
func (s *session3) subscribe(ctx context.Context, filter string) error {
	token := s.client.Subscribe(filter, 0, nil)
	if err := s.awaitToken(ctx, token); err != nil {
		return err
	}
	if token.(*mqtt.SubscribeToken).Result()[filter] >= 0x80 {
		return errFilterRefused
	}
	return nil
}

// unsubscribe implements mqttSession.
func (s *session3) unsubscribe(ctx context.Context, filter string) error {
	return s.awaitToken(ctx, s.client.Unsubscribe(filter))
}

// lost implements mqttSession.
func (s *session3) lost() <-chan struct{} { return s.ended }

// close implements mqttSession.
func (s *session3) close() {
	s.client.Disconnect(250)
	s.once.Do(func() { close(s.ended) })
}
