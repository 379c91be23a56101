package retained

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
)

// maxRecorded bounds the topics of a record. Beyond it, the oldest deletions are forgotten.
const maxRecorded = 2 * MaxMessages

// stay names a stay of a device at a broker by its beginning, in Unix microseconds. A copy makes it later than all
// stays that it sees, so the gateways' clocks matter only between brokers that were down at each other's copies.
type stay int64

const (
	foreign   stay = 0 // of a value that was at a broker before the device came
	firstStay stay = 1 // of a value at a broker that the device has left without a record
)

// version is the latest change of a topic.
type version struct {
	Digest uint64 `json:"digest,omitempty"` // of the payload; 0 for a deletion
	Stay   stay   `json:"stay"`
	Count  int    `json:"count"` // orders the changes that copies have seen within that stay
}

func (v version) compare(w version) int {
	return cmp.Or(cmp.Compare(v.Stay, w.Stay), cmp.Compare(v.Count, w.Count))
}

// change returns the version that follows v.
func (v version) change(digest uint64, during stay) version {
	return version{digest, max(v.Stay, during), v.Count + 1}
}

func digestPayload(payload string) uint64 {
	if payload == "" {
		return 0
	}
	return xxhash.Sum64String(payload) | 1
}

// record is what a broker had for a device when a copy last looked. The broker keeps it as a retained message that is
// written after the values. So a broker that has lost its state has lost the record too.
type record struct {
	Stay   stay               `json:"stay"` // the latest one at this broker; 0 if there is no record
	Topics map[string]version `json:"topics,omitempty"`
}

// parseRecord returns an empty record for anything else.
func parseRecord(payload string) (r record) {
	if payload == "" || json.Unmarshal([]byte(payload), &r) != nil {
		r = record{}
	}
	if r.Topics == nil {
		r.Topics = map[string]version{}
	}
	return r
}

func (r record) encode(key fsm.DeviceKey) Message {
	if excess := len(r.Topics) - maxRecorded; excess > 0 {
		r.Topics = maps.Clone(r.Topics)
		byAge := func(a, b string) int { return cmp.Compare(r.Topics[a].Stay, r.Topics[b].Stay) }
		for _, topic := range slices.SortedFunc(maps.Keys(r.Topics), byAge) {
			if excess > 0 && r.Topics[topic].Digest == 0 {
				delete(r.Topics, topic)
				excess--
			}
		}
	}
	payload, _ := json.Marshal(r) // it has only strings and numbers
	return Message{Topic: nameRecord(key), Payload: string(payload), QoS: 1}
}

// findLatest returns the latest stay that the record knows.
func (r record) findLatest() stay {
	latest := r.Stay
	for _, v := range r.Topics {
		latest = max(latest, v.Stay)
	}
	return latest
}

// hashLevel turns any text into one level of a topic.
func hashLevel(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:16])
}

func nameRecord(key fsm.DeviceKey) string { return ownTopics + "device/" + hashLevel(string(key)) }

func nameMark(key fsm.DeviceKey, topic string) string {
	return nameRecord(key) + "/" + hashLevel(topic)
}

// MarkChange notes at a broker that a topic of a device has changed there during the present stay. An unfinished copy
// needs that where the broker shows no difference: after the deletion of a value that had not arrived yet, and for a
// value that equals an outdated one.
func MarkChange(ctx context.Context, b Brokers, at fsm.Place, key fsm.DeviceKey, topic string) error {
	// The time stands in for the stay if no copy could record the device's arrival.
	mark := Message{Topic: nameMark(key, topic), Payload: fmt.Sprint(time.Now().UnixMicro(), " ", topic), QoS: 1}
	result, err := storeMessages(ctx, b, at, []Message{mark}, nil)
	if err == nil && len(result.dropped) > 0 {
		return errNotStored
	}
	return err
}

func parseMark(m Message) (at stay, topic string) {
	number, topic, _ := strings.Cut(m.Payload, " ")
	micros, _ := strconv.ParseInt(number, 10, 64) // 0 only makes the mark count for less
	return stay(micros), topic
}
