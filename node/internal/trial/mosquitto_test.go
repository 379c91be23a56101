//go:build integration

package trial

import (
	"bytes"
	"cmp"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

const allRights = "topic devices/#\ntopic turnout/retained/#"

// startMosquitto starts a broker with the users admin, gateway and listener. acl begins with the rights of gateway.
func startMosquitto(t *testing.T, acl string, settings ...string) *harness.MosquittoServer {
	t.Helper()
	ports, err := harness.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	passwords := writeFile(t, "admin:secret\ngateway:secret\nlistener:secret\n")
	if out, err := exec.Command("mosquitto_passwd", "-U", passwords).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	rights := writeFile(t, "user admin\ntopic #\nuser gateway\n"+acl+"\n")
	m, err := harness.MosquittoWith(t.Context(), harness.MosquittoWithOptions{
		Dir: t.TempDir(), Listeners: []harness.MosquittoListener{{Port: ports[0]}},
		Settings: append(settings, "password_file "+passwords, "acl_file "+rights),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Kill9() })
	return m
}

// hideVersion5 returns an address at which a broker seems to know only MQTT 3.1.1.
func hideVersion5(t *testing.T, address string) string {
	return serve(t, func(client net.Conn) {
		head := make([]byte, 9) // up to the protocol level
		if _, err := io.ReadFull(client, head); err != nil || head[8] == 5 {
			_, _ = io.WriteString(client, "\x20\x02\x00\x01")
			return
		}
		if broker, err := net.Dial("tcp", address); err == nil {
			defer broker.Close()
			go func() { _, _ = io.Copy(client, broker) }()
			_, _ = io.Copy(broker, io.MultiReader(bytes.NewReader(head), client))
		}
	})
}

func connectAdmin(t *testing.T, m *harness.MosquittoServer, id string, filters ...string) *harness.Device {
	t.Helper()
	d, err := harness.ConnectDevice(t.Context(), harness.DeviceOptions{
		Address: m.Address(), ClientID: id, Username: "admin", Password: "secret", Subscribe: filters,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Disconnect() })
	return d
}

// listStored returns the topics of the messages that the broker has for a client: queued ones, and retained ones.
func listStored(t *testing.T, m *harness.MosquittoServer, id string) (topics []string) {
	t.Helper()
	d := connectAdmin(t, m, id, "#")
	if err := d.Publish(t.Context(), harness.Message{Topic: "end", Payload: []byte("1"), QoS: 1}); err != nil {
		t.Fatal(err)
	}
	await.True(t, "the end of the listing", func() bool {
		topics = nil
		for _, m := range d.Received() {
			if m.Topic == "end" {
				return true
			}
			topics = append(topics, m.Topic)
		}
		return false
	})
	return topics
}

func TestRightsAtMosquitto(t *testing.T) {
	const at, user = `--channel-credential: at node "n0", `, `--channel-credential: at node "n0", the channel's user may not `
	for name, c := range map[string]struct {
		acl, login, replyLogin, setting string
		carry, old                      bool
		want                            []string
	}{
		"all rights":        {acl: allRights, carry: true},
		"all rights, 3.1.1": {acl: allRights, carry: true, old: true},
		"least rights":      {acl: "topic write devices/+/commands\ntopic read devices/+/replies"},
		"wrong password": {
			acl: allRights, carry: true, login: "gateway:mistyped", want: []string{at + "the broker refuses this user"},
		},
		"wrong password, 3.1.1": {
			acl: allRights, old: true, login: "gateway:mistyped", want: []string{at + "the broker refuses this user"},
		},
		"wrong reply password": {
			acl: allRights, carry: true, replyLogin: "listener:mistyped",
			want: []string{`--reply-credential: at node "n0", the broker refuses this user`},
		},
		"listener reads": {acl: allRights + "\nuser listener\ntopic read devices/#", replyLogin: "listener:secret"},
		"listener has no rights": {
			acl: allRights, replyLogin: "listener:secret",
			want: []string{`--reply-credential: at node "n0", the channel's user may not read devices/{key}/replies`},
		},
		"no markers": {acl: "topic devices/#", carry: true, want: []string{user + "write turnout/retained/#,"}},
		"no records": {
			acl: allRights + "\ntopic deny turnout/retained/device/#", carry: true, want: []string{user + "write turnout/retained/#,"},
		},
		"write only": {
			acl: "topic write devices/#\ntopic turnout/#", carry: true,
			want: []string{user + "read devices/{key}/replies", user + "read devices/{key}/#,"},
		},
		"read only": {
			acl: "topic read devices/#\ntopic turnout/#", carry: true,
			want: []string{user + "write devices/{key}/commands", user + "write devices/{key}/#,"},
		},
		"read only, 3.1.1": {
			acl: "topic read devices/#\ntopic turnout/#", carry: true, old: true,
			want: []string{"--channel-credential? ", user + "both read and write devices/{key}/#,"},
		},
		"no retained messages": {
			acl: allRights, carry: true, setting: "retain_available false",
			want: []string{`--channel: at node "n0", the broker does not support retained messages`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startMosquitto(t, c.acl, c.setting)
			cluster := newCluster(m.Address())
			if c.old {
				cluster = newCluster(hideVersion5(t, m.Address()))
			}
			cluster.Spec.CarrySessions = c.carry
			cluster.Spec.Channel.Credential = writeCredential(t, cmp.Or(c.login, "gateway:secret"))
			if c.replyLogin != "" {
				cluster.Spec.Channel.ReplyCredential = writeCredential(t, c.replyLogin)
			}
			wantProblems(t, newTrial(t).TryCluster(t.Context(), cluster), c.want...)
			if left := listStored(t, m, "new"); len(left) > 0 {
				t.Errorf("the broker retains %q", left)
			}
		})
	}
}

func TestEachIndependentNodeIsTried(t *testing.T) {
	t.Parallel()
	good, bad := startMosquitto(t, allRights), startMosquitto(t, "topic devices/#")
	c := newCluster(good.Address(), bad.Address(), bad.Address())
	c.Spec.CarrySessions, c.Spec.Channel.Credential = true, writeCredential(t, "gateway:secret")
	wantProblems(t, newTrial(t).TryCluster(t.Context(), c), `--channel-credential: at nodes "n1", "n2", the channel's user`)

	c.Spec.Channel.Topic, c.Nodes = "to/{key}", c.Nodes[:1] // the tables do not know this device topic yet
	wantProblems(t, newTrial(t).TryNode(t.Context(), c, c.Nodes[0]),
		"--channel-credential: the channel's user may not write to/{key}, so retained messages",
		"--channel-credential: the channel's user may not write to/{key}, so commands")
}

func TestTrialDisturbsNobody(t *testing.T) {
	t.Parallel()
	m, trial := startMosquitto(t, allRights), newTrial(t)
	running := connectAdmin(t, m, "turnout-01234567-1") // the first client identifier of the channel
	value := harness.Message{Topic: "devices/pump/config", Payload: []byte("1"), QoS: 1, Retain: true}
	if err := running.Publish(t.Context(), value); err != nil {
		t.Fatal(err)
	}
	connectAdmin(t, m, "absent", "#").Disconnect()

	c := newCluster(m.Address())
	c.Spec.CarrySessions, c.Spec.Channel.Credential = true, writeCredential(t, "gateway:secret")
	wantProblems(t, trial.TryCluster(t.Context(), c))

	log, err := os.ReadFile(m.LogFile())
	if err != nil {
		t.Fatal(err)
	}
	published := regexp.MustCompile(`Received PUBLISH from turnout-01234567-t.*`).FindAllString(string(log), -1)
	if len(published) == 0 || bytes.Contains(log, []byte("already connected")) {
		t.Errorf("the broker's log: %s", log)
	}
	for _, line := range published {
		if !strings.Contains(line, "/turnout-retained-test-") {
			t.Errorf("the trial touches a real topic: %s", line)
		}
	}
	for _, topic := range listStored(t, m, "absent") {
		if topic != value.Topic {
			t.Errorf("the trial has left a message on %s", topic)
		}
	}
}

func TestOtherChannelsCarryWithTheReplyCredential(t *testing.T) {
	t.Parallel()
	c := newCluster(startMosquitto(t, allRights).Address())
	c.Spec.Channel.URL = "http://" + c.Nodes[0].Address // only a connection is tried
	c.Spec.Channel.Kind, c.Spec.Channel.Credential = fsm.ChannelHTTP, writeCredential(t, "gateway:secret")
	wantProblems(t, newTrial(t).TryNode(t.Context(), c, c.Nodes[0]), "--reply-credential: the channel's user may not write")
	c.Spec.Channel.ReplyCredential = c.Spec.Channel.Credential
	wantProblems(t, newTrial(t).TryNode(t.Context(), c, c.Nodes[0]))
}
