package command_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/command"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/ledger"
	"github.com/turnout-mqtt/turnout/node/upstream"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// channelService is the HTTP channel of all clusters. It closes each connection, so that a simulated clock can advance
// between commands.
type channelService struct {
	url       string
	onCommand func() // runs before the answer; may be nil

	mu  sync.Mutex // guards got
	got map[fsm.DeviceKey][]string
}

// startChannel must be called outside synctest.Test.
func startChannel(t *testing.T) *channelService {
	t.Setenv("CHANNEL_SECRET", "whsec_"+base64.StdEncoding.EncodeToString(make([]byte, 32)))
	c := &channelService{got: map[fsm.DeviceKey][]string{}}
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)
	c.url = server.URL
	return c
}

func (c *channelService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Key           fsm.DeviceKey
		Cluster, Node string
		Connected     *bool
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	presence := "unknown"
	if body.Connected != nil {
		presence = map[bool]string{true: "connected", false: "absent"}[*body.Connected]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.got[body.Key] = append(c.got[body.Key], fmt.Sprintf("%s/%s %s", body.Cluster, body.Node, presence))
	if c.onCommand != nil {
		c.onCommand()
	}
	w.Header().Set("Connection", "close")
}

// takeCommands returns "cluster/node presence" for each command to a device since the last call.
func (c *channelService) takeCommands(key fsm.DeviceKey) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer delete(c.got, key)
	return strings.Join(c.got[key], ", ")
}

// world is a fleet of one gateway. The device "valve" is recorded at west/w1, and no gateway has its session.
type world struct {
	*tables.Tables
	t       *testing.T
	channel *channelService
	fence   *ledger.Fence
	service *command.Service

	found     fleet.Whereabouts
	locate    func([]fsm.DeviceKey) []fleet.Whereabouts // by default it answers with found
	upgrading bool
}

func newWorld(t *testing.T, channel *channelService) *world {
	w := &world{Tables: tables.WithBudget(t, 0, 0, 1), t: t, channel: channel, found: fleet.Whereabouts{Complete: true}}
	w.locate = func(keys []fsm.DeviceKey) []fleet.Whereabouts {
		return slices.Repeat([]fleet.Whereabouts{w.found}, len(keys))
	}
	w.AddCluster("east", 1, tables.Up("e1", "h:4"))
	w.editClusters(func(s *fsm.ClusterSpec) {
		s.Channel.Kind, s.Channel.URL, s.Channel.Credential = fsm.ChannelHTTP, channel.url, "env:CHANNEL_SECRET"
	})
	w.Assign("valve", "west")
	w.Bind("valve", "west", "w1")
	guard, err := driver.NewGuard(driver.Config{Allow: []string{"127.0.0.0/8"}})
	if err != nil {
		t.Fatal(err)
	}
	channels := upstream.NewCommander(upstream.CommanderOptions{
		Tables: w.Tables.Tables, Guard: guard, Gateway: w.ID, Logger: slog.New(slog.DiscardHandler),
		Metrics: upstream.NewMetrics(prometheus.NewRegistry()), Now: time.Now,
	})
	w.fence = ledger.NewFence(w.Tables.Tables)
	w.service = command.New(command.Options{
		Fence: w.fence, Tables: w.Tables.Tables, Channels: channels, Keeper: command.NewKeeper(), Network: w,
		Locate:  func(_ context.Context, keys []fsm.DeviceKey) []fleet.Whereabouts { return w.locate(keys) },
		Explain: w.explain, Upgrading: func() bool { return w.upgrading },
	})
	t.Cleanup(w.service.Close)
	t.Cleanup(channels.Close)
	return w
}

func (w *world) ID() fsm.GatewayID       { return "id-000" }
func (w *world) Cooling(fsm.NodeID) bool { return false }

func (w *world) Ask(context.Context, fsm.GatewayID, string, []byte) ([]byte, error) {
	return nil, fsm.ErrUnsupported
}

func (w *world) explain(ask route.ExplainRequest) route.Explanation {
	view, _ := route.NextView(nil, w.Topology())
	return route.Explain(view, ask, route.Gateway{
		Device: w.Device, Health: w, Limit: 3,
		MayPlace: func() bool { return true }, Full: func(*fsm.Cluster) bool { return false },
	})
}

func (w *world) editClusters(edit func(*fsm.ClusterSpec)) {
	for _, c := range w.Topology().Clusters {
		spec := c.Spec
		edit(&spec)
		w.Write(&fsm.PutCluster{Name: c.Name, Spec: spec})
	}
}

// findPlace takes "cluster/node".
func (w *world) findPlace(name string) fsm.Place {
	cluster, node, _ := strings.Cut(name, "/")
	id := w.FindNode(fsm.ClusterName(cluster), fsm.NodeName(node)).ID
	return fsm.Place{Cluster: w.Topology().ClusterOfNode(id).ID, Node: id}
}

// connect adds the newest session.
func (w *world) connect(clientID, place string) {
	at := w.findPlace(place)
	w.found.At = slices.Insert(w.found.At, 0, fleet.Location{Cluster: at.Cluster, Node: at.Node, ClientID: clientID})
}

// carrySession turns carrying on, and records the place of the valve's session.
func (w *world) carrySession(place string, clean bool) {
	w.editClusters(func(s *fsm.ClusterSpec) { s.CarrySessions = true })
	w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{
		{Owner: fsm.SessionOwner{Key: "valve", ClientID: "valve"}, At: w.findPlace(place), Connect: true, Clean: clean},
	}})
}

// target is what the API would pass while west is the device's cluster.
func (w *world) target(key fsm.DeviceKey) api.Target {
	return api.Target{Key: key, Cluster: w.Topology().Cluster("west")}
}

func (w *world) send(key fsm.DeviceKey, id string) client.CommandResult {
	return w.service.Send(w.t.Context(), w.target(key), api.Command{ID: id, Payload: []byte("close")})
}

func (w *world) wantCommands(key fsm.DeviceKey, want string) {
	w.t.Helper()
	if got := w.channel.takeCommands(key); got != want {
		w.t.Errorf("commands for %s went to %q, want %q", key, got, want)
	}
}
