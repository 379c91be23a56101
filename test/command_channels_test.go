package test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

func (w *world) connectForCommands(id string, version byte) *harness.Device {
	w.t.Helper()
	filters := []string{"devices/" + id + "/commands"}
	d, err := w.connect(harness.DeviceOptions{ClientID: id, Version: version, CleanStart: true, Subscribe: filters})
	if err != nil {
		w.t.Fatal(err)
	}
	return d
}

// startCommand sends a command in the background, and returns it as the device got it.
func (w *world) startCommand(d *harness.Device, cmd client.Command) (harness.Message, <-chan client.CommandResult) {
	w.t.Helper()
	result, operator := make(chan client.CommandResult, 1), w.operator()
	go func() {
		r, err := operator.SendCommand(w.ctx, d.ClientID(), cmd)
		if err != nil {
			r.Detail = err.Error()
		}
		result <- r
	}()
	m, err := d.Await(w.ctx, func(m harness.Message) bool { return string(m.Payload) == *cmd.Payload })
	if err != nil {
		w.t.Fatal(err, <-result)
	}
	return m, result
}

func TestRepliesFindTheirCommands(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.raised()
	w.addSite("west", 1, &client.ChannelSpec{Kind: "emqx"})
	w.addSite("east", 1, &client.ChannelSpec{Kind: "mqtt", ReplyTopic: "from/{key}/{id}"})
	publish := func(d *harness.Device, m harness.Message) {
		m.QoS = 1
		if err := d.Publish(w.ctx, m); err != nil {
			t.Fatal(err)
		}
	}
	wantReply := func(r client.CommandResult, want string) {
		t.Helper()
		if r.Reply == nil {
			t.Fatalf("%+v, want the reply %q", r, want)
		}
		if got, err := r.Reply.Bytes(); err != nil || string(got) != want {
			t.Errorf("reply %q, %v; want %q", got, err, want)
		}
	}
	for _, cluster := range []string{"west", "east"} {
		w.assign(cluster, cluster)
		d := w.connectForCommands(cluster, 5)
		first, toFirst := w.startCommand(d, client.Command{Payload: new("first"), WaitReply: "60s"})
		second, toSecond := w.startCommand(d, client.Command{Payload: new("second"), WaitReply: "60s"})
		for _, m := range []harness.Message{second, first} {
			publish(d, harness.Message{
				Topic: m.Properties.ResponseTopic, Payload: append([]byte{0xff}, m.Payload...),
				Properties: harness.MessageProperties{CorrelationData: m.Properties.CorrelationData},
			})
		}
		wantReply(<-toFirst, "\xfffirst")
		wantReply(<-toSecond, "\xffsecond")
	}

	w.assign("old", "east")
	old, cmd := w.connectForCommands("old", 4), client.Command{ID: "7", Payload: new("read"), WaitReply: "60s"}
	publish(old, harness.Message{Topic: "from/old/7", Payload: []byte("stale"), Retain: true})
	_, result := w.startCommand(old, cmd)
	publish(old, harness.Message{Topic: "from/old/7", Payload: []byte("21.5")})
	wantReply(<-result, "21.5")
	_, result = w.startCommand(old, cmd)
	wantReply(<-result, "21.5")
	_, result = w.startCommand(old, client.Command{Payload: new("ignored"), WaitReply: "10ms"})
	if r := <-result; r.Outcome != "accepted" || r.Reply != nil || r.NoReply == "" || len(old.Received()) != 2 {
		t.Errorf("%+v after %d messages", r, len(old.Received()))
	}
	cmd.ID = "#"
	if r, err := w.operator().SendCommand(w.ctx, "old", cmd); err != nil || r.Outcome != "rejected" {
		t.Errorf("a wildcard as ID: %+v, %v", r, err)
	}
	east := w.sites["east"].cluster
	w.eventually("the end of the gateway's subscriptions", func() (bool, string) {
		for _, id := range east.Nodes()[0].Connected() {
			if c, _ := east.Client(id); strings.HasPrefix(id, "turnout-") && c.Subscriptions > 0 {
				return false, fmt.Sprint(c.Filters)
			}
		}
		return true, ""
	})
}

// TestChannelService runs a service that answers with the status and the body in the command's payload.
func TestChannelService(t *testing.T) {
	t.Parallel()
	secret := []byte("a secret for this test")
	var keys sync.Map
	service := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mac := hmac.New(sha256.New, secret)
		fmt.Fprintf(mac, "%s.%s.%s", r.Header.Get("Idempotency-Key"), r.Header.Get("Webhook-Timestamp"), body)
		if r.Header.Get("Webhook-Signature") != "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		var cmd struct {
			Key, Cluster, Topic string
			Payload             []byte `json:"payload_base64"`
			Retain              bool
		}
		if json.Unmarshal(body, &cmd) != nil || cmd.Cluster != "west" || cmd.Topic != "devices/"+cmd.Key+"/commands" {
			t.Errorf("the service got %s", body)
		}
		if cmd.Retain != strings.HasPrefix(string(cmd.Payload), "201") {
			t.Errorf("the retain flag is wrong in %s", body)
		}
		keys.Store(r.Header.Get("Idempotency-Key"), true)
		status, _ := strconv.Atoi(string(cmd.Payload[:3]))
		w.WriteHeader(status)
		w.Write(cmd.Payload[3:])
	}))
	defer service.Close()
	dir := t.TempDir()
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "file:" + filepath.Join(dir, name)
	}
	w := newWorld(t, 1, nil)
	w.raised()
	channel := &client.ChannelSpec{Kind: "http", URL: service.URL, Credential: write("secret", "an outdated secret")}
	west := w.addSite("west", 1, channel)
	w.assign("a", "west")
	w.assign("b", "west")
	w.connectForCommands("a", 4)
	want := func(key, payload, outcome, detail string) {
		t.Helper()
		r, err := w.operator().SendCommand(w.ctx, key, client.Command{ID: payload, Payload: &payload})
		if err != nil || r.Outcome != outcome || !strings.Contains(r.Detail, detail) {
			t.Errorf("%s: %+v, %v; want %s", payload, r, err, outcome)
		}
	}
	want("a", "204", "rejected", "TLS")
	channel.CA = write("ca", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: service.Certificate().Raw})))
	w.describe(west, channel)
	want("a", "204", "rejected", "401")
	write("secret", "whsec_"+base64.StdEncoding.EncodeToString(secret)+"\r\n")
	want("a", "204", "accepted", "")
	want("a", `200{"outcome":"dispatched"}`, "dispatched", "")
	want("a", `200{"outcome":"fine"}`, "unknown", "")
	want("a", "500", "unknown", "500")
	for _, key := range []string{"a", "a", "b"} {
		want(key, "429", "rejected", "429")
	}
	distinct := 0
	for range keys.Range {
		distinct++
	}
	if distinct != 6 {
		t.Errorf("%d idempotency keys, want one for each of 6 pairs of device and ID", distinct)
	}
	for answer, outcome := range map[string]string{"201": "unknown", `201{"retained":true}`: "retained"} {
		r, err := w.operator().SendCommand(w.ctx, "b", client.Command{Payload: &answer, Retain: true})
		if err != nil || r.Outcome != outcome {
			t.Errorf("retained, %s: %+v, %v; want %s", answer, r, err, outcome)
		}
	}
}
