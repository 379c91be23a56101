package upstream

import (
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
func connect3(ctx context.Context, conn net.Conn, clientID string, cred driver.Credential) (mqttSession, driver.Result, bool) {
	ended, once := make(chan struct{}), new(sync.Once)
	o := mqtt.NewClientOptions()
	o.AddBroker("tcp://channel") // not dialed: the connection is there
	o.SetCustomOpenConnectionFn(func(*url.URL, mqtt.ClientOptions) (net.Conn, error) { return conn, nil })
	o.SetProtocolVersion(4)
	o.SetClientID(clientID)
	o.SetUsername(cred.Key)
	o.SetPassword(cred.Secret)
	o.SetCleanSession(true)
	o.SetAutoReconnect(false)
	o.SetConnectRetry(false)
	o.SetConnectTimeout(connectTimeout)
	o.SetKeepAlive(mqttKeepAlive * time.Second)
	o.SetPingTimeout(connectTimeout)
	o.SetWriteTimeout(mqttWriteTimeout)
	o.SetConnectionLostHandler(func(mqtt.Client, error) { once.Do(func() { close(ended) }) })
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
	token := s.client.Publish(m.Topic, m.QoS, false, m.Payload)
	select {
	case <-token.Done():
	case <-ctx.Done():
		return driver.Result{Outcome: driver.Unknown, Detail: "the broker did not acknowledge it in time"}, true
	}
	if errors.Is(token.Error(), mqtt.ErrNotConnected) {
		return driver.Reject("channel unreachable"), true
	}
	if token.Error() != nil {
		return driver.Result{Outcome: driver.Unknown, Detail: "the connection to the broker was lost"}, true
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

// lost implements mqttSession.
func (s *session3) lost() <-chan struct{} { return s.ended }

// close implements mqttSession.
func (s *session3) close() {
	s.client.Disconnect(250)
	s.once.Do(func() { close(s.ended) })
}
