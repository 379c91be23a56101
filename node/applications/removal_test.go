package applications

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// scriptedBroker has a session with one queued message, and writes down the packets that it gets.
type scriptedBroker struct {
	only311, noSession bool
	refusal, unsuback  byte
	onConnect          func()
	got                []string
}

func (b *scriptedBroker) dial(context.Context, *fsm.Cluster, fsm.Node) (net.Conn, mqtt.Connect, error) {
	near, far := net.Pipe()
	go b.serve(near)
	return far, mqtt.Connect{HasUsername: true, Username: []byte("channel")}, nil
}

func (b *scriptedBroker) serve(conn net.Conn) {
	defer conn.Close()
	var c mqtt.Connect
	for in := bufio.NewReader(conn); ; {
		h, err := packet.ReadHeader(in)
		if err != nil {
			return
		}
		body, _ := packet.ReadBody(in, h)
		switch h.Type() {
		case mqtt.CONNECT:
			if c, _ = mqtt.ParseConnect(append(h.Append(nil), body...), true); b.only311 && c.Version == mqtt.V5 {
				return
			}
			b.got = append(b.got, fmt.Sprintf("%s as %s clean=%t expiry=%d", c.Username, c.ClientID, c.CleanStart, c.SessionExpiry))
			if b.onConnect != nil {
				b.onConnect()
			}
			if b.refusal != 0 {
				_, _ = conn.Write([]byte{0x20, 3, 0, b.refusal, 0})
				return
			}
			queued := packet.Publish{ID: 1, QoS: 1, Topic: []byte("up")}
			_, _ = conn.Write(queued.Append(packet.AppendAcceptance(nil, c.Version, !b.noSession, &packet.Properties{}), c.Version))
		case mqtt.UNSUBSCRIBE:
			r, _ := packet.ParseRequest(h, body, c.Version)
			for _, f := range r.Filters {
				b.got = append(b.got, f.Text)
			}
			_, _ = conn.Write(packet.Ack{Type: mqtt.UNSUBACK, ID: r.ID, Codes: []byte{0, b.unsuback}}.Append(nil, c.Version))
		case mqtt.DISCONNECT:
			d, _ := packet.ParseDisconnect(body, c.Version)
			b.got = append(b.got, fmt.Sprintf("ends=%t", d.SessionExpiry != nil))
			return
		default:
			b.got = append(b.got, h.Type().String())
		}
	}
}

// newRemovalRig returns the record of the absent application "billing", which has subscribed at west/w1 only.
func newRemovalRig(t *testing.T, b *scriptedBroker) (*rig, *fsm.Application) {
	r := &rig{Tables: tables.WithBudget(t, 0, 0, 1), alive: true}
	r.gone.Store(true)
	r.overview = Overview{Tables: r.Tables.Tables, Peer: r, ListLocal: r.listLocal, DialChannel: b.dial}
	r.EditSpec(func(s *fsm.ClusterSpec) { s.Channel.Kind = fsm.ChannelMQTT })
	return r, &fsm.Application{
		ID: fsm.ApplicationID{Listener: "apps", ClientID: "billing"}, BrokerClientID: "billing-1", ExpirySeconds: 100,
		Clusters: []fsm.ClusterName{"*"}, Filters: []fsm.ApplicationFilter{{Filter: "$share/g/up"}},
		Legs: []fsm.ApplicationLeg{{Leg: r.Topology().Cluster("west").Legs()[0], OwesUnsubscribe: []string{"old"}}},
	}
}

func TestRemovalUnsubscribesThroughTheChannel(t *testing.T) {
	const login = "channel as billing-1 clean=false expiry=100"
	for name, c := range map[string]struct {
		prepare    func(*rig, *scriptedBroker, *fsm.Application)
		got, stays string
	}{
		"MQTT 5": {func(*rig, *scriptedBroker, *fsm.Application) {}, login + " $share/g/up old ends=false", ""},
		"MQTT 3.1.1": {
			func(_ *rig, b *scriptedBroker, _ *fsm.Application) { b.only311 = true },
			"channel as billing-1 clean=false expiry=0 $share/g/up old ends=false", "",
		},
		"no session": {
			func(_ *rig, b *scriptedBroker, _ *fsm.Application) { b.noSession = true },
			login + " $share/g/up old ends=true", "",
		},
		"refused login": {func(_ *rig, b *scriptedBroker, _ *fsm.Application) { b.refusal = 0x87 }, login, "0x87"},
		"refused filter": {
			func(_ *rig, b *scriptedBroker, _ *fsm.Application) { b.unsuback = 0x87 },
			login + " $share/g/up old ends=false", "0x87",
		},
		"connected again": {func(r *rig, _ *scriptedBroker, _ *fsm.Application) { r.gone.Store(false) }, "", "again"},
		"silent gateway":  {func(r *rig, _ *scriptedBroker, _ *fsm.Application) { r.silent.Store(true) }, "", "again"},
		"returns during the login": {
			func(r *rig, b *scriptedBroker, _ *fsm.Application) { b.onConnect = func() { r.gone.Store(false) } },
			login + " ends=false", "again",
		},
		"connected to the broker": {func(r *rig, _ *scriptedBroker, _ *fsm.Application) {
			r.overview.IsConnectedAt = func(_ context.Context, _ *fsm.Cluster, id string) bool { return id == "billing-1" }
		}, "", "directly"},
		"in no group": {func(_ *rig, _ *scriptedBroker, a *fsm.Application) { a.Filters[0].Filter = "up" }, "", "only members"},
		"has left its group without this broker": {
			func(_ *rig, _ *scriptedBroker, a *fsm.Application) {
				a.Filters, a.Legs[0].OwesUnsubscribe[0] = nil, "$share/g/up"
			},
			login + " $share/g/up ends=false", "",
		},
		"done by its connection": {func(r *rig, _ *scriptedBroker, a *fsm.Application) {
			r.overview.TakeUnsubscribed = func(context.Context, fsm.ApplicationID) []fsm.Leg { return []fsm.Leg{a.Legs[0].Leg} }
		}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &scriptedBroker{}
				r, record := newRemovalRig(t, b)
				c.prepare(r, b, record)
				f := r.overview.UnsubscribeRemoved(t.Context(), record)
				synctest.Wait()
				if got := strings.Join(b.got, " "); got != c.got {
					t.Errorf("the broker got %q, want %q", got, c.got)
				}
				if (f == nil) != (c.stays == "") || f != nil && !strings.Contains(f.Message, c.stays) {
					t.Errorf("finding %+v, want one with %q", f, c.stays)
				}
			})
		})
	}
}

func TestRemovalWithoutAChannelIsPredicted(t *testing.T) {
	b := &scriptedBroker{}
	r, record := newRemovalRig(t, b)
	for _, channel := range [][2]string{{fsm.ChannelMQTT, "mqtt://one-of-three:1883"}, {"", ""}} {
		r.EditSpec(func(s *fsm.ClusterSpec) { s.Channel.Kind, s.Channel.URL = channel[0], channel[1] })
		predicted, f := r.overview.PredictRemoval(t.Context(), r.Topology(), record), r.overview.UnsubscribeRemoved(t.Context(), record)
		if f == nil || !reflect.DeepEqual(f, predicted) || len(b.got) > 0 {
			t.Fatalf("%v: predicted %+v, got %+v and the packets %q", channel, predicted, f, b.got)
		}
		if f.Count != 1 || f.Examples[0] != "west/w1" || f.Severity != client.SeverityLoss {
			t.Errorf("%v: %+v", channel, f)
		}
	}
}

func TestPredictionTriesTheChannel(t *testing.T) {
	for _, refusal := range []byte{0, 5} {
		synctest.Test(t, func(t *testing.T) {
			b := &scriptedBroker{refusal: refusal}
			r, record := newRemovalRig(t, b)
			f := r.overview.PredictRemoval(t.Context(), r.Topology(), record)
			synctest.Wait()
			if (f != nil) != (refusal != 0) || b.got[0] != "channel as  clean=true expiry=0" {
				t.Errorf("code %d: finding %+v, packets %q", refusal, f, b.got)
			}
		})
	}
}
