package webhook

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// fleet has the gateway 0-1, which the webhook of the tests watches until a time.
type fleet struct {
	crashesAt time.Time
	devices   int
}

func (f *fleet) Gateways() ([]Neighbour, bool) {
	return []Neighbour{{ID: "0-1", Name: "gw-0", Alive: time.Now().Before(f.crashesAt)}, {ID: "1-1", Name: "gw-1", Alive: true}}, true
}

func (*fleet) FollowDevices(context.Context, string, uint64) (News, error) { return News{Last: 1}, nil }

func (f *fleet) EachSession(_ context.Context, _ string, each func(*connlog.Entry)) error {
	for i := range f.devices {
		each(new(entry(connlog.Connected, fmt.Sprint("d", i), "w1")))
	}
	return nil
}

// TestManyDevicesOfACrash are reported as the receiver takes them, and none is dropped.
func TestManyDevicesOfACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const devices = 3000
		r := newReceiver()
		w, _ := newWebhook(t, r, func(o *Options) {
			o.Config.Buffer = 1000
			o.Fleet = &fleet{crashesAt: time.Now().Add(5 * time.Second), devices: devices}
		})
		stop := run(t, w)
		time.Sleep(time.Minute)
		stop()
		reported := map[string]bool{}
		for _, e := range r.last[1:] {
			reported[e.Subject] = e.Type == offline && e.Data.Reason == "gateway_lost" && e.Data.GatewayName == "gw-0"
		}
		if len(reported) != devices || !reported["d0"] || w.dropped > 0 || r.last[0].Type != "turnout.gateway.lost" {
			t.Errorf("%d devices were reported after %+v, and %d events dropped", len(reported), r.last[0], w.dropped)
		}
	})
}

// TestDeparturesCountAgainstTheBuffer drops queued events first, then the oldest departures, and at the end those that
// no other gateway takes.
func TestDeparturesCountAgainstTheBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWebhook(t, newReceiver(), func(o *Options) {
			o.Config.Buffer = 100
			o.Pass = func(context.Context, []byte) error { return errors.New("refused") }
		})
		for _, step := range []struct {
			event                          connlog.Event
			devices, lost, queued, dropped int
		}{{connlog.Connected, 30, 1, 30, 1}, {connlog.Ended, 80, 0, 20, 11}, {connlog.Ended, 50, 0, 0, 61}} {
			var batch []connlog.Entry
			for i := range step.devices {
				batch = append(batch, entry(step.event, fmt.Sprint(step.devices, "-", i), "w1"))
			}
			if w.NoteConnections(batch, step.lost); len(w.queue) != step.queued || w.dropped != uint64(step.dropped) {
				t.Errorf("%+v: %d queued, %d dropped", step, len(w.queue), w.dropped)
			}
		}
		if run(t, w)(); w.dropped != 161 {
			t.Errorf("%d dropped after the stop", w.dropped)
		}
	})
}

// TestMethodsMayBeBoundBeforeConnect builds a webhook in the order of the released gateways.
func TestMethodsMayBeBoundBeforeConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		made, _ := newWebhook(t, newReceiver(), nil)
		w, _ := New(made.options)
		note, elsewhere := w.NoteConnections, w.Elsewhere()
		w.Connect(sessions{})
		elsewhere(nil)
		if note([]connlog.Entry{entry(connlog.Connected, "a", "w1")}, 0); len(w.queue) != 1 {
			t.Errorf("queued %v", w.queue)
		}
	})
}

// TestBytesOfReleases compares what goes to a successor and to another gateway with what release 71954ad sends.
func TestBytesOfReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var passed string
		w, _ := newWebhook(t, newReceiver(), func(o *Options) {
			o.Config.BatchInterval = time.Minute
			o.Pass = func(_ context.Context, list []byte) error { passed = string(list); return nil }
			o.Fleet = &fleet{crashesAt: time.Now().Add(time.Hour)}
		})
		stop := run(t, w)
		time.Sleep(1500 * time.Millisecond)
		w.NoteConnections([]connlog.Entry{entry(connlog.Connected, "a", "w1"), entry(connlog.Ended, "a", "w1")}, 0)
		last, _ := w.releaseBacklog(t.Context(), transit.None{})
		encoding, _ := cbor.EncOptions{Time: cbor.TimeRFC3339Nano}.EncMode()
		b, err := encoding.Marshal(last)
		if got := hex.EncodeToString(b); err != nil || got != releasedBacklog {
			t.Errorf("backlog %s, %v", got, err)
		}
		if stop(); passed != releasedDepartures {
			t.Errorf("departures %s", passed)
		}
	})
}

const (
	releasedBacklog = "a50181a36269646c39626b6b7a72753639732d316474797065757475726e6f75742e6465766963652e6f6e6c696e6566" +
		"646576696365a8016161026161036477657374046277310663312d31076467772d3108686163636570746564091a000f" +
		"424003f605f60681a301a8016161026161036477657374046277310663312d31076467772d3108686163636570746564" +
		"091a000f42400201034e000000000000000000000000000007a163302d31f6"
	releasedDepartures = `[{"Device":{"Key":15154266338359012955,"Client":13847802213501646638},"Known":true,` +
		`"Left":10000000000,"Begun":1,"At":1000000,"Key":"YQ==","Client":"YQ==","Cluster":"west","Node":"w1",` +
		`"Reason":"accepted","Gateway":"1-1","GatewayName":"gw-1"}]`
)
