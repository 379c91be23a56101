package emqx

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"net/http"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// publishRequest is the body of POST /publish of the EMQX 5 and 6 REST API.
type publishRequest struct {
	Topic      string            `json:"topic"`
	Payload    string            `json:"payload"`
	Encoding   string            `json:"payload_encoding"`
	QoS        uint8             `json:"qos"`
	Retain     bool              `json:"retain"`
	Properties publishProperties `json:"properties"`
}

type publishProperties struct {
	Expiry          uint32            `json:"message_expiry_interval,omitempty"`
	ResponseTopic   string            `json:"response_topic,omitempty"`
	CorrelationData string            `json:"correlation_data,omitempty"`
	User            map[string]string `json:"user_properties,omitempty"`
}

// apiReply joins the shapes of answers: a message id, a reason code, or an error code of the API.
type apiReply struct {
	ID         string          `json:"id"`
	Payload    json.RawMessage `json:"payload"`
	ReasonCode int             `json:"reason_code"`
	Code       string          `json:"code"`
}

// Publish implements driver.Publisher. The next URL is tried only while no connection was made: after that the broker
// may have the message, and a second try could deliver it twice.
func (d restAPI) Publish(ctx context.Context, m driver.Message) (driver.Result, driver.ClientLookup) {
	body, _ := json.Marshal(newPublishRequest(m)) // strings and numbers always encode
	result, reached := driver.Result{Outcome: driver.Unknown, Detail: "no whole answer from the channel in time"}, d
	err := driver.TryURLs(ctx, d.spec.ManagementURLs, func(_ int, raw string) error {
		a, err := d.sendRequest(ctx, raw, http.MethodPost, "/publish", body)
		if !a.Reached {
			return err
		}
		if err == nil {
			result, reached.spec.ManagementURLs = publishResult(a), []string{raw}
		}
		return nil
	})
	if err != nil {
		return driver.RejectUnreachable(err), nil
	}
	return result, reached
}

func newPublishRequest(m driver.Message) publishRequest {
	p := publishRequest{Topic: m.Topic, Payload: base64.StdEncoding.EncodeToString(m.Payload), Encoding: "base64", QoS: m.QoS}
	p.Retain, p.Properties.Expiry, p.Properties.ResponseTopic = m.Retain, m.Expiry, m.ResponseTopic
	if m.ID != "" {
		p.Properties.CorrelationData = m.ID
		p.Properties.User = map[string]string{"command_id": m.ID}
	}
	return p
}

// publishResult reads an answer of POST /publish.
func publishResult(a driver.Response) driver.Result {
	var reply apiReply
	parsed := json.Unmarshal(a.Body, &reply) == nil
	switch {
	case a.Status == http.StatusOK && parsed && reply.ID != "" && reply.Payload == nil:
		return driver.Result{Outcome: driver.Dispatched, Detail: "the broker had a subscriber"}
	case a.Status == http.StatusOK && parsed && reply.ID != "":
		// 5.0.0–5.0.8 echo the message and say 200 whether somebody is subscribed or not.
		return driver.Result{Outcome: driver.Accepted, Detail: "the broker took it; its version does not tell whether anybody is subscribed"}
	case a.Status == http.StatusAccepted:
		return driver.Result{Outcome: driver.NoSubscriber, Detail: "nobody is subscribed to the topic"}
	case a.Status >= 200 && a.Status < 300:
		return driver.Result{Outcome: driver.Unknown, Detail: "the channel's answer is not understood"}
	case a.Status == http.StatusUnauthorized || a.Status == http.StatusForbidden:
		return driver.Reject(driver.CredentialsRefused)
	case a.Status == http.StatusRequestTimeout || a.Status >= 500:
		return driver.Result{Outcome: driver.Unknown, Detail: "the broker could not say whether it was delivered"}
	case a.Status >= 300 && a.Status < 400:
		return driver.Reject("the channel answers with a redirect, which is not followed")
	case a.Status == http.StatusNotFound || a.Status == http.StatusMethodNotAllowed:
		return driver.Reject("the channel's URL is not that of a publish API")
	case parsed && reply.ReasonCode == 144:
		return driver.Reject("the broker refuses the topic name")
	case parsed && reply.ReasonCode == 151:
		return driver.Reject("the broker refuses it as too large")
	case parsed && reply.Code != "":
		return driver.Reject("the broker refuses the request as malformed")
	}
	return driver.Reject("the broker refuses the message")
}
