package channel

import (
	"context"
	"errors"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// session5 is a session of MQTT 5.0.
type session5 struct {
	client    *paho.Client
	maxPacket uint32 // what the broker takes, 0 for any
	noRetain  bool   // the broker said Retain Available 0 (MQTT 5.0 §3.2.2.3.5)
	// ended ends with the connection. The client alone would let a publish wait for its PUBACK until its time is over.
	ended context.Context
	end   context.CancelFunc
}

// connect5 implements connector.
func connect5(ctx context.Context, conn *boundedConn, login mqttLogin) (mqttSession, driver.Result, bool) {
	ended, end := context.WithCancel(context.Background())
	client := paho.NewClient(paho.ClientConfig{
		Conn:               conn,
		OnClientError:      func(error) { end() },
		OnServerDisconnect: func(*paho.Disconnect) { end() },
		PacketTimeout:      commandTimeout, // the contexts are shorter
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(r paho.PublishReceived) (bool, error) {
			if login.receive != nil {
				login.receive(readMessage5(r.Packet))
			}
			return true, nil
		}},
	})
	receive, packet, cred := uint16(16), uint32(conn.packetLimit()), login.credential
	cp := &paho.Connect{
		ClientID: login.clientID, KeepAlive: mqttKeepAlive, CleanStart: true,
		Username: cred.Key, UsernameFlag: cred.Key != "", Password: []byte(cred.Secret), PasswordFlag: cred.Key != "",
		Properties: &paho.ConnectProperties{ReceiveMaximum: &receive, MaximumPacketSize: &packet},
	}
	// The client writes before it looks at ctx.
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	ack, err := client.Connect(ctx, cp)
	late := !stop() || ctx.Err() != nil
	if err != nil || late {
		end()
	}
	switch {
	case err == nil && late:
		_ = client.Disconnect(&paho.Disconnect{})
		return nil, driver.Reject("channel unreachable"), false
	case err == nil:
		s := &session5{client: client, ended: ended, end: end}
		if ack.Properties != nil && ack.Properties.MaximumPacketSize != nil {
			s.maxPacket = *ack.Properties.MaximumPacketSize
		}
		s.noRetain = ack.Properties != nil && !ack.Properties.RetainAvailable
		return s, driver.Result{}, false
	case late:
		return nil, driver.Reject("channel unreachable"), false
	case ack == nil:
		// Closed, or a CONNACK of 3.1.1 (§3.1.2.2 lets an old broker do either).
		return nil, driver.Reject("channel unreachable"), true
	}
	switch ack.ReasonCode {
	case packets.ConnackUnsupportedProtocolVersion:
		return nil, mqttRefusal(false), true
	case packets.ConnackBadUsernameOrPassword, packets.ConnackNotAuthorized, packets.ConnackBadAuthenticationMethod:
		return nil, mqttRefusal(true), false
	}
	return nil, mqttRefusal(false), false
}

// publish implements mqttSession.
func (s *session5) publish(ctx context.Context, m driver.Message) (driver.Result, bool) {
	if m.Retain && s.noRetain {
		return driver.Reject("the broker has turned retained messages off"), false
	}
	p := &paho.Publish{QoS: m.QoS, Topic: m.Topic, Payload: m.Payload, Properties: &paho.PublishProperties{}}
	p.Retain, p.Properties.ResponseTopic = m.Retain, m.ResponseTopic
	if m.Expiry > 0 {
		p.Properties.MessageExpiry = &m.Expiry
	}
	if m.ID != "" {
		p.Properties.CorrelationData = []byte(m.ID)
		p.Properties.User = paho.UserProperties{{Key: "command_id", Value: m.ID}}
	}
	// 64 bytes are more than fixed header, packet identifier and the fixed parts of the properties take.
	if s.maxPacket > 0 && len(m.Topic)+len(m.ResponseTopic)+len(m.Payload)+2*len(m.ID)+64 > int(s.maxPacket) {
		return driver.Reject("larger than the broker takes"), false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ended, cancel)()
	res, err := s.client.Publish(ctx, p)
	switch {
	case errors.Is(err, paho.ErrInvalidArguments):
		return driver.Reject("the broker does not take this QoS"), false
	case err != nil && res == nil:
		return unacknowledged(err), true
	case m.QoS == 0:
		return driver.Result{Outcome: driver.Accepted, Detail: "sent with QoS 0, which is not acknowledged"}, false
	}
	return pubackOutcome(res.ReasonCode), false
}

// pubackOutcome reads the reason code of a PUBACK (MQTT 5.0 §3.4.2.1). Success does not prove a subscriber: telling is
// optional for brokers.
func pubackOutcome(code byte) driver.Result {
	switch {
	case code == packets.PubackNoMatchingSubscribers:
		return driver.Result{Outcome: driver.NoSubscriber, Detail: "nobody is subscribed to the topic"}
	case code < 0x80:
		return driver.Result{Outcome: driver.Accepted, Detail: "the broker acknowledged it; that does not tell whether anybody is subscribed"}
	case code == packets.PubackNotAuthorized:
		return driver.Reject("the channel's user may not publish to the topic")
	case code == packets.PubackTopicNameInvalid:
		return driver.Reject("the broker refuses the topic name")
	case code == packets.PubackQuotaExceeded:
		return driver.Reject("the broker refuses it, a quota is exceeded")
	}
	return driver.Reject("the broker refuses the message")
}

func readMessage5(p *paho.Publish) driver.Message {
	m := driver.Message{Topic: p.Topic, Payload: p.Payload, QoS: p.QoS, Retain: p.Retain}
	if p.Properties != nil {
		m.ID = string(p.Properties.CorrelationData)
	}
	return m
}

// subscribe implements mqttSession.
func (s *session5) subscribe(ctx context.Context, filter string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ended, cancel)()
	ack, err := s.client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter}}})
	if err != nil && ack != nil {
		return errFilterRefused
	}
	return err
}

// unsubscribe implements mqttSession.
func (s *session5) unsubscribe(ctx context.Context, filter string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ended, cancel)()
	if ack, err := s.client.Unsubscribe(ctx, &paho.Unsubscribe{Topics: []string{filter}}); ack == nil {
		return err
	}
	return nil
}

// lost implements mqttSession.
func (s *session5) lost() <-chan struct{} { return s.ended.Done() }

// close implements mqttSession.
func (s *session5) close() {
	s.end()
	_ = s.client.Disconnect(&paho.Disconnect{})
}
