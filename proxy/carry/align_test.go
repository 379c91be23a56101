package carry

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// noteGap shares rooms/# and the device's commands, and says that a cluster has missed messages of both.
func (w *world) noteGap(at fsm.ClusterName) {
	w.tables.Write(&fsm.PutSharedTopic{Filter: "rooms/#"})
	w.tables.Write(&fsm.PutSharedTopic{Filter: commands})
	topo := w.tables.Topology()
	member := fsm.ShareMember{Leg: topo.Cluster(at).Legs()[0], Missed: 1, LossMillis: time.Now().UnixMilli()}
	for _, shared := range topo.SharedTopics {
		w.tables.Write(&fsm.NoteSharedTopic{ID: shared.ID, Members: []fsm.ShareMember{member}})
	}
}

// encodeQueue makes a message of each word, whose first letter picks the topic. Packet identifiers count from 1.
func (w *world) encodeQueue(words string) (queue []byte) {
	topics := map[byte]string{'a': "rooms/a", 'b': "rooms/b", 'd': commands, 'u': "unshared"}
	for i, word := range strings.Fields(words) {
		message := mqtt.Publish{Topic: []byte(topics[word[0]]), Payload: []byte(word), QoS: 1, ID: uint16(i + 1)}
		queue = mqtt.AppendPublish(queue, w.connect.Version, message)
	}
	return queue
}

// takeWords acknowledges n messages, and returns their payloads.
func (w *world) takeWords(device *peer, n int) (words []string) {
	for range n {
		packet := device.next()
		head, _ := mqtt.ParsePublishHead(packet)
		_, payload := mqtt.ParseMessage(packet, w.connect.Version)
		words = append(words, string(payload))
		device.send(acked(mqtt.PUBACK, head.ID))
	}
	return words
}

// expectAcks takes one PUBACK for each message of a queue.
func (w *world) expectAcks(broker *peer, queue string) {
	var got, want []uint16
	for i := range strings.Fields(queue) {
		id, _ := mqtt.ParseAck(broker.next())
		got, want = append(got, id), append(want, uint16(i+1))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.Fatalf("the broker of %q got the acknowledgements %v", queue, got)
	}
}

// fetchAtHome brings the device back to west, which has the older queue, and returns what it gets.
func (w *world) fetchAtHome(older, later string) []string {
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
	device, west := w.arrive("west", true)
	west.send(w.encodeQueue(older))
	east := w.resume("east")
	east.send(w.connack(true, 0), w.encodeQueue(later))
	west.grant(1)
	device.expect(w.connack(true, 0))
	got := w.takeWords(device, len(strings.Fields(older+" "+later)))
	w.expectAcks(west, older)
	w.expectAcks(east, later)
	return got
}

func TestMissedMessagesTakeTheirPlace(t *testing.T) {
	for name, tc := range map[string]struct {
		missedAt           fsm.ClusterName
		older, later, want string
	}{
		"one gap":           {"west", "a1 a4", "a2 a3 a4", "a1 a2 a3 a4 a4"},
		"two gaps":          {"west", "a1 a3 a5", "a2 a3 a4 a5", "a1 a2 a3 a4 a5 a3 a5"},
		"two topics":        {"west", "a1 b1 a3 u1 b3", "u2 b2 a2 a3 b3", "a1 b1 a2 a3 u1 b2 b3 u2 a3 b3"},
		"a copied value":    {"west", "a1 a3 a3", "a2 a3", "a1 a2 a3 a3 a3"},
		"two senders":       {"west", "a1 a2 a3", "a3 a2", "a1 a2 a3 a3 a2"},
		"nothing in common": {"west", "a1 a2", "a3 a4", "a1 a2 a3 a4"},
		"on and off":        {"west", "a1", "a0 a1", "a1 a0 a1"},
		"payloads return":   {"west", "a2 a1", "a0 a1 a0", "a2 a1 a0 a1 a0"},
		"not shared":        {"west", "u1 u3", "u2 u3", "u1 u3 u2 u3"},
		"to the device":     {"west", "d1 d3", "d2 d3", "d1 d3 d2 d3"},
		"no loss":           {"north", "a1 a3", "a2 a3", "a1 a3 a2 a3"},
	} {
		t.Run(name, func(t *testing.T) {
			forVersions(t, 1, func(w *world) {
				w.noteGap(tc.missedAt)
				if got := strings.Join(w.fetchAtHome(tc.older, tc.later), " "); got != tc.want {
					w.Errorf("the device got %s, want %s", got, tc.want)
				}
			})
		})
	}
}

func TestMessageWaitsUntilItHasCrossed(t *testing.T) {
	for crossing, want := range map[string]string{"a4": "a2 a3 a4", "": "a4 a2 a3"} {
		t.Run(want, func(t *testing.T) {
			forVersions(t, 1, func(w *world) {
				w.noteGap("west")
				w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
				w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Crossed: true}, nil)
				w.kept.Store(true)
				device, west := w.arrive("west", true)
				west.send(w.encodeQueue("a4"))
				east, missed := w.resume("east"), w.encodeQueue("a2 a3")
				east.send(w.connack(true, 0), missed)
				west.grant(1)
				device.expect(w.connack(true, 0))
				device.expectNothing()
				await.True(t, "a second question", func() bool { return w.confirmations.Load() > 1 })
				east.send(w.encodeQueue("a2 a3 " + crossing)[len(missed):])
				w.kept.Store(false)
				if got := strings.Join(w.takeWords(device, 3), " "); got != want {
					w.Errorf("the device got %s, want %s", got, want)
				}
			})
		})
	}
}

func TestTargetFillsTheGapOfASource(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.noteGap("west")
		device, east := w.arrive("east", true)
		east.send(w.encodeQueue("a2 a3 a4"))
		w.resume("west").send(w.connack(true, 0), w.encodeQueue("a1 a4"))
		east.grant(1)
		device.expect(w.connack(true, 0))
		if got := strings.Join(w.takeWords(device, 4), " "); got != "a1 a2 a3 a4" {
			w.Errorf("the device got %s", got)
		}
		w.expectAcks(east, "a2 a3")
	})
}

func TestFalseMatchesKeepAllMessagesAndTheLastValues(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	draw := func() (queue string) {
		for range 2 + random.IntN(6) {
			queue += string([]byte{"aab"[random.IntN(3)], "1234567"[random.IntN(7)], ' '})
		}
		return queue
	}
	findLast := func(words []string) (last [2]string) {
		for _, word := range words {
			last[word[0]-'a'] = word
		}
		return last
	}
	changed := 0
	for range 60 {
		older, later := draw(), draw()
		t.Run(older+"and "+later, func(t *testing.T) {
			w := newWorld(t, mqtt.V311, 1)
			w.noteGap("west")
			got, sent := w.fetchAtHome(older, later), strings.Fields(older+later)
			if findLast(got) != findLast(sent) || !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(sent))) {
				t.Errorf("the device got %v", got)
			}
			if !slices.Equal(got, sent) {
				changed++
			}
		})
	}
	if changed == 0 {
		t.Error("no pair of queues had a match")
	}
}
