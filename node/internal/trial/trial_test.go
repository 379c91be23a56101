package trial

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/stub"
)

func newTrial(t *testing.T) Trial {
	guard, err := driver.NewGuard(driver.Config{Allow: []string{"127.0.0.0/8"}})
	if err != nil {
		t.Fatal(err)
	}
	tables := fsm.New()
	commander := channel.New(channel.Options{
		Tables: tables, Guard: guard, Gateway: func() fsm.GatewayID { return "0123456789" }, Now: time.Now,
		Logger: slog.New(slog.DiscardHandler), Metrics: channel.NewMetrics(prometheus.NewRegistry()),
	})
	t.Cleanup(commander.Close)
	return Trial{Tables: tables, Channels: commander}
}

// newCluster returns a cluster of independent nodes with an MQTT channel.
func newCluster(addresses ...string) *fsm.Cluster {
	c := &fsm.Cluster{Name: "west", Spec: fsm.DefaultSpec()}
	c.Spec.Driver, c.Spec.Channel.Kind = fsm.DriverStatic, fsm.ChannelMQTT
	for i, address := range addresses {
		c.Nodes = append(c.Nodes, fsm.Node{Name: fsm.NodeName(fmt.Sprint("n", i)), Address: address})
	}
	return c
}

func writeCredential(t *testing.T, text string) string {
	t.Helper()
	return "file:" + writeFile(t, text)
}

// wantProblems compares each problem, written as "FLAG: TEXT" or "FLAG? TEXT", with the beginning that it must have.
func wantProblems(t *testing.T, found []Problem, want ...string) {
	t.Helper()
	ok := len(found) == len(want)
	for i, p := range found {
		mark := map[bool]string{false: ": ", true: "? "}[p.Unknown]
		ok = ok && strings.HasPrefix(p.Flag+mark+p.Text, want[i])
	}
	if !ok {
		t.Errorf("found %+v\nwant %q", found, want)
	}
}

func serve(t *testing.T, handle func(net.Conn)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return stub.Serve(t, l, handle)
}

func TestSilenceProvesNothing(t *testing.T) {
	for _, answer := range []string{"", "\x20\x03\x00\x00\x00"} { // nothing, or only a CONNACK
		c := newCluster(serve(t, func(conn net.Conn) {
			_, _ = io.WriteString(conn, answer)
			_, _ = io.Copy(io.Discard, conn)
		}))
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		wantProblems(t, newTrial(t).TryNode(ctx, c, c.Nodes[0]), "--channel-credential? the gateway could not find out")
		cancel()
	}
}

func TestPublishAPINamesTheKeyThatItUses(t *testing.T) {
	var published atomic.Value
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if key, _, _ := r.BasicAuth(); key != "publisher" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		body, _ := io.ReadAll(r.Body)
		published.Store(string(body))
		w.WriteHeader(http.StatusAccepted)
	}))
	defer api.Close()
	trial, c := newTrial(t), newCluster("127.0.0.1:1")
	c.Spec.Driver, c.Spec.Channel.Kind, c.Spec.ManagementURLs = fsm.DriverEMQX, fsm.ChannelEMQX, []string{api.URL}
	c.Spec.Credential = writeCredential(t, "viewer:secret")
	wantProblems(t, trial.TryCluster(t.Context(), c), "--credential: the broker's API does not let this key publish")

	c.Spec.Channel.Credential = c.Spec.Credential
	wantProblems(t, trial.TryCluster(t.Context(), c), "--channel-credential: the broker's API does not let")

	c.Spec.Channel.Credential = writeCredential(t, "publisher:secret")
	wantProblems(t, trial.TryCluster(t.Context(), c))
	if body := fmt.Sprint(published.Load()); !strings.Contains(body, `"devices/turnout-retained-test-`) ||
		!strings.Contains(body, `"qos":0,"retain":false`) {
		t.Errorf("published %s", body)
	}
}

func TestServiceGetsNoRequest(t *testing.T) {
	handler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the service got a request") })
	plain, untrusted := httptest.NewServer(handler), httptest.NewTLSServer(handler)
	defer plain.Close()
	defer untrusted.Close()
	trial, c := newTrial(t), newCluster("127.0.0.1:1")
	c.Spec.Channel.Kind, c.Spec.Channel.URL = fsm.ChannelHTTP, plain.URL
	wantProblems(t, trial.TryCluster(t.Context(), c))

	c.Spec.Channel.URL = untrusted.URL
	wantProblems(t, trial.TryCluster(t.Context(), c), "--channel-url? the gateway cannot connect to the channel service")
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
