package application

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestFilterSetAgreesWithAPlainMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(levels ...string) string {
		parts := make([]string, 1+random.IntN(3))
		for i := range parts {
			parts[i] = levels[random.IntN(len(levels))]
		}
		return strings.Join(parts, "/")
	}
	var set filterSet
	model := map[string]bool{}
	for range 3000 {
		text := []string{"", "", "$share/g/", "$share/h/"}[random.IntN(4)] + pick("a", "b", "", "$s", "+", "#")
		if !packet.ValidFilter(text) {
			continue
		}
		if model[text] = true; random.IntN(3) == 0 {
			set.put(fsm.ApplicationFilter{Filter: text})
		} else {
			set.remove(text)
			delete(model, text)
		}
		topic, all := pick("a", "b", "", "$s"), slices.Sorted(maps.Keys(model))
		var matched, listed []string
		for f := range set.match(topic) {
			matched = append(matched, f.Filter)
		}
		if slices.Sort(matched); random.IntN(10) == 0 {
			for _, f := range set.list() {
				listed = append(listed, f.Filter)
			}
			wantEqual(t, "list", fmt.Sprint(listed), fmt.Sprint(all))
		}
		want := slices.DeleteFunc(all, func(filter string) bool { return !packet.Matches(filter, topic) })
		wantEqual(t, "filters that match "+topic, fmt.Sprint(matched), fmt.Sprint(want))
	}
}

func nameHubFilter(i int) string { return fmt.Sprintf("homeassistant/sensor/device-%05d/+/config", i) }

func makeHubRequest(t mqtt.PacketType, from, to int) packet.Request {
	r := packet.Request{Type: t, ID: uint16(from + 1)}
	for i := from; i < to; i++ {
		r.Filters = append(r.Filters, packet.Filter{Text: nameHubFilter(i)})
	}
	return r
}

func TestHubHas20000Filters(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		app := w.connect(0, 0, persistent)
		app.send(makeHubRequest(mqtt.SUBSCRIBE, 0, 19_000))
		codes := app.expectAck(mqtt.SUBACK, 1, 0).Codes
		wantEqual(t, "highest code", slices.Max(codes), 0)
		index := w.Index()
		var singles []byte
		for i := 19_000; i < 20_000; i++ {
			singles = makeHubRequest(mqtt.SUBSCRIBE, i, i+1).Append(singles, mqtt.V5)
		}
		_, _ = app.Write(singles)
		for i := 19_000; i < 20_000; i++ {
			app.expectAck(mqtt.SUBACK, uint16(i+1), 0)
		}
		wantEqual(t, "requests share writes", w.Index()-index < 500, true)
		app.send(makeHubRequest(mqtt.UNSUBSCRIBE, 0, 5000))
		wantEqual(t, "highest code", slices.Max(app.expectAck(mqtt.UNSUBACK, 1, 0).Codes), 0)
		app.Close()
		pass(2 * time.Second)

		north := w.addBroker("north", behaviour{})
		wantEqual(t, "Session Present", w.connect(1, 0, persistent).connack.SessionPresent, true)
		wantEqual(t, "stored filters", len(w.readRecord().Filters), 15_000)
		wantEqual(t, "the new broker has the right ones", north.has(nameHubFilter(19_999)) && !north.has(nameHubFilter(0)), true)
	})
}
