package channel

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/signedhttp"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/dial"
)

const maxSecretBytes = 4 << 10

// serviceRequest is the body that the operator's channel service gets. "turnout help channel-http" describes it.
type serviceRequest struct {
	ID            string          `json:"id"`
	Key           fsm.DeviceKey   `json:"key"`
	ClientID      string          `json:"client_id,omitempty"`
	Cluster       fsm.ClusterName `json:"cluster"`
	Node          fsm.NodeName    `json:"node,omitempty"`
	NodeAddress   string          `json:"node_address,omitempty"`
	Connected     *bool           `json:"connected,omitempty"`
	Topic         string          `json:"topic"`
	Payload       string          `json:"payload_base64"`
	QoS           uint8           `json:"qos"`
	ExpirySeconds uint32          `json:"expiry_seconds,omitempty"`
	ResponseTopic string          `json:"response_topic,omitempty"`
	Retain        bool            `json:"retain,omitempty"`
}

// postToService hands a message to the channel service of the target's cluster.
func (c *Commander) postToService(ctx context.Context, t Target, m driver.Message) driver.Result {
	sender, err := c.services.findSender(t.Cluster, c.o.Guard)
	if err != nil {
		return driver.Reject("the channel's secret or CA is not usable: " + err.Error())
	}
	request := serviceRequest{
		ID: m.ID, Key: t.Key, ClientID: t.Parts.ClientID, Cluster: t.Cluster.Name, Node: t.Node.Name,
		NodeAddress: t.Node.Address, Topic: m.Topic, Payload: base64.StdEncoding.EncodeToString(m.Payload), QoS: m.QoS,
		ExpirySeconds: m.Expiry, ResponseTopic: m.ResponseTopic, Retain: m.Retain,
	}
	if t.Presence != PresenceUnknown {
		request.Connected = new(t.Presence == Connected)
	}
	body, _ := json.Marshal(request) // strings and numbers always encode
	var reached atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { reached.Store(true) }}
	// The devices of a batch share an ID, so the idempotency key covers the device too.
	key := fmt.Sprintf("cmd_%.16x", sha256.Sum256([]byte(m.ID+"\x00"+string(t.Key))))
	response, err := sender.Post(httptrace.WithClientTrace(ctx, trace), t.Cluster.Spec.Channel.URL, key, body)
	switch {
	case err == nil && m.Retain:
		return requireRetainConfirmed(response, readServiceResponse(response, t.Presence))
	case err == nil:
		return readServiceResponse(response, t.Presence)
	case reached.Load():
		return driver.Result{Outcome: driver.Unknown, Detail: "no whole answer from the channel service in time"}
	case !errors.As(err, new(*driver.Error)): // dialing has succeeded
		err = driver.HandshakeError(err)
	}
	return driver.RejectUnreachable(err)
}

func readServiceResponse(r signedhttp.Response, presence Presence) driver.Result {
	detail := fmt.Sprintf("the channel service answered with status %d", r.Status)
	switch {
	case r.Status >= 500, r.Status == http.StatusRequestTimeout, r.Status == http.StatusConflict:
		return driver.Result{Outcome: driver.Unknown, Detail: detail}
	case r.Status >= 300:
		return driver.Reject(detail)
	}
	var body struct {
		Outcome driver.Outcome `json:"outcome"`
	}
	_ = json.Unmarshal(r.Body, &body) // the body is optional
	switch body.Outcome {
	case driver.Dispatched, driver.NoSubscriber, driver.Offline, driver.Rejected, driver.Unknown:
		return driver.Result{Outcome: body.Outcome, Detail: "the channel service says so"}
	case "", driver.Accepted:
		if presence == Absent {
			detail += ", but the gateways say that the device is not connected"
			return driver.Result{Outcome: driver.Offline, Detail: detail}
		}
		return driver.Result{Outcome: driver.Accepted, Detail: detail}
	}
	return driver.Result{Outcome: driver.Unknown, Detail: detail + " and an outcome that does not exist"}
}

// requireRetainConfirmed doubts the success of a service that does not confirm the retain flag. A service that was
// written before the flag existed ignores it.
func requireRetainConfirmed(response signedhttp.Response, r driver.Result) driver.Result {
	var body struct {
		Retained bool `json:"retained"`
	}
	_ = json.Unmarshal(response.Body, &body) // any other body confirms nothing
	if !body.Retained && isTaken(r) {
		return driver.Result{
			Outcome: driver.Unknown,
			Detail:  `the channel service took it, but did not answer "retained": true, so it may have ignored the retain flag`,
		}
	}
	return r
}

// readServiceSecret follows the reference to the key of signatures. Errors name the reference only.
func readServiceSecret(ref string) (key []byte, err error) {
	text, err := dial.ReadReference(ref, maxSecretBytes+1)
	switch {
	case len(text) > maxSecretBytes:
		err = errors.New("is longer than 4 KiB")
	case err == nil:
		key, err = signedhttp.ParseSecret(text)
	}
	if err != nil {
		return nil, driver.ReferenceError(ref, err)
	}
	return key, nil
}

// CheckReferences calls refuse with the error, or nil, of reading each reference of a channel.
func CheckReferences(ch *fsm.ChannelSpec, refuse func(field string, err error)) {
	_, err := driver.ReadCredential(ch.Credential)
	if ch.Kind == fsm.ChannelHTTP {
		_, err = readServiceSecret(ch.Credential)
	}
	refuse("channel.credential", err)
	_, err = driver.ReadCredential(ch.ReplyCredential)
	refuse("channel.reply_credential", err)
	_, err = driver.ReadCA(ch.CA)
	refuse("channel.ca", err)
}

// channelServices holds the connections to the channel service of each cluster.
type channelServices struct {
	mu sync.Mutex
	of map[fsm.ClusterID]*channelService
}

type channelService struct {
	sender signedhttp.Sender
	secret []byte
	roots  *x509.CertPool
}

// findSender reads secret and CAs anew, so that a replaced file counts from the next command on.
func (cs *channelServices) findSender(cluster *fsm.Cluster, guard *driver.Guard) (*signedhttp.Sender, error) {
	secret, err := readServiceSecret(cluster.Spec.Channel.Credential)
	if err != nil {
		return nil, err
	}
	roots, err := guard.CAs.Read(cluster.Spec.Channel.CA)
	if err != nil {
		return nil, err
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.of == nil {
		cs.of = map[fsm.ClusterID]*channelService{}
	}
	s := cs.of[cluster.ID]
	if s == nil {
		s = &channelService{sender: signedhttp.Sender{
			Header:     http.Header{"Content-Type": {"application/json"}},
			Idempotent: true, MaxConns: windowSize, Dial: guard.DialContext,
		}}
		cs.of[cluster.ID] = s
	}
	if !bytes.Equal(s.secret, secret) || !s.roots.Equal(roots) {
		s.secret, s.roots = secret, roots
		s.sender.Use(secret, &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12})
	}
	return &s.sender, nil
}

// sweep closes the connections of clusters that are gone.
func (cs *channelServices) sweep(topo *fsm.Topology) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for id, s := range cs.of {
		if topo.ClusterByID(id) == nil {
			s.sender.CloseIdleConnections()
			delete(cs.of, id)
		}
	}
}
