package fsm

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// Bounds of noted subscriptions. A device beyond them counts as one whose subscriptions are unknown.
const (
	MaxSubscriptions        = 256      // of one device
	MaxSubscriptionBytes    = 32 << 10 // of one device
	MaxSubscriptionSets     = 100_000  // distinct ones in all
	MaxSubscriptionSetBytes = 32 << 20 // of all distinct sets

	maxDistinctFilters = 1_000_000 // in all sets
	// From Level7 on, a full table still takes sets of filters that it has, up to reserveFactor times its bounds. A device
	// that sends one SUBSCRIBE per filter passes through such sets.
	reserveFactor = 2
)

// Subscription is a topic filter that a broker granted.
type Subscription struct {
	Filter  string `cbor:"1,keyasint"`
	Options byte   `cbor:"2,keyasint,omitempty"` // MQTT 5.0 §3.8.3.1; the two lowest bits are the QoS
	ID      uint32 `cbor:"3,keyasint,omitempty"` // subscription identifier, 0 for none
}

// optionsCancelled marks a filter of an incomplete set that the device has unsubscribed. MQTT has no such options.
const optionsCancelled = 0xff

func (s Subscription) isCancelled() bool { return s.Options == optionsCancelled }

// subscriptionSet is a sorted list of subscriptions in which placeholders stand for the device, so that similar devices
// have equal sets. An entry is options, identifier and length as uvarints, then the filter.
type subscriptionSet string

// setID stands for a subscriptionSet in device records. It is never reused; 0 is the empty set.
type setID uint64

// The placeholders never occur in UTF-8, so no filter can contain them.
const (
	keyByte      = "\xff"
	clientIDByte = "\xfe"
)

func isStorableFilter(filter string) bool { return filter != "" && utf8.ValidString(filter) }

// generalize replaces the names of a device in a filter by placeholders.
func (o SessionOwner) generalize(filter string) string {
	return replaceWord(replaceWord(filter, string(o.Key), keyByte), o.ClientID, clientIDByte)
}

// replaceWord prefers whole topic levels, so that the key "1" leaves "v1/devices/1" similar to its neighbours.
func replaceWord(filter, word, placeholder string) string {
	if word == "" {
		return filter
	}
	if padded, level := "/"+filter+"/", "/"+word+"/"; strings.Contains(padded, level) {
		padded = strings.ReplaceAll(padded, level, "/"+placeholder+"/")
		return padded[1 : len(padded)-1]
	}
	return strings.ReplaceAll(filter, word, placeholder)
}

func appendEntry(b []byte, filter string, sub Subscription) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(sub.Options)), uint64(sub.ID))
	return append(binary.AppendUvarint(b, uint64(len(filter))), filter...)
}

func (s subscriptionSet) decode() (list []Subscription) {
	for u := uvarints(s); u != ""; {
		list = append(list, Subscription{Options: byte(u.next()), ID: uint32(u.next()), Filter: u.nextString()})
	}
	return list
}

// expand returns the subscriptions of one device.
func (s subscriptionSet) expand(o SessionOwner) []Subscription {
	list := s.decode()
	for i := range list {
		filter := strings.ReplaceAll(list[i].Filter, keyByte, string(o.Key))
		list[i].Filter = strings.ReplaceAll(filter, clientIDByte, o.ClientID)
	}
	return list
}

// change returns the set after a change. ok is false if the result exceeds the bounds of one device.
func (s subscriptionSet) change(c *SessionChange) (_ subscriptionSet, ok bool) {
	byFilter := map[string]Subscription{}
	for _, sub := range s.decode() {
		byFilter[sub.Filter] = sub
	}
	for _, filter := range c.Unsubscribe {
		delete(byFilter, c.Owner.generalize(filter))
	}
	for _, sub := range c.Subscribe {
		byFilter[c.Owner.generalize(sub.Filter)] = sub
	}
	var b []byte
	for _, filter := range slices.Sorted(maps.Keys(byFilter)) {
		b = appendEntry(b, filter, byFilter[filter])
	}
	return subscriptionSet(b), len(byFilter) <= MaxSubscriptions && len(b) <= MaxSubscriptionBytes
}

// Subscriptions returns the subscriptions of a device, and whether they are all that it has. If the noted ones are
// incomplete, those that the operator has stated for the cluster of the session complete them.
func (t *Tables) Subscriptions(o SessionOwner) (list []Subscription, complete bool) {
	for range 3 { // a write between the two reads may have replaced the set
		devices, topo := t.rows.Load(), t.Topology()
		s, _ := topo.findSession(devices, o.Key, o.Tenant)
		set, ok := devices.sessions.findSet(s.set)
		if !ok {
			continue
		}
		list, complete = set.withSerials(s.serials).expand(o), s.Complete
		if stated := topo.statedAt(s.At); !complete && !s.Clean && len(stated) > 0 {
			list, complete = addStated(list, stated, o)
			complete = complete && !s.gap
		}
		return slices.DeleteFunc(list, Subscription.isCancelled), complete
	}
	return nil, false
}

// clearSubscriptions empties the set. complete says whether the session is known to have no subscriptions.
func (s *StoredSession) clearSubscriptions(complete bool) {
	s.set, s.serials, s.Complete, s.gap = 0, "", complete, false
}

func (e *sessionEdit) changeSubscriptions(t *Topology, index *sessionIndex, c *SessionChange) {
	s, level7 := &e.session, t.Features >= Level7
	if c.Reset {
		s.clearSubscriptions(true)
	}
	if len(c.Subscribe)+len(c.Unsubscribe) > 0 {
		old, _ := index.findSet(s.set)
		old = old.withSerials(s.serials)
		change := c
		if level7 && !s.Complete && len(c.Unsubscribe) > 0 {
			change = markCancelled(c, old.decode(), t.statedAt(s.At))
		}
		set, bounded := old.change(change)
		var own serials
		if level7 {
			set, own = set.takeSerials()
		}
		if id, room := index.findID(set, t.Features); bounded && room {
			s.set, s.serials, e.set = id, own, set
		} else if e.overLimit = true; len(c.Unsubscribe) > 0 {
			s.clearSubscriptions(false) // a carry must not bring back a filter that the device has dropped
		}
	}
	if c.Incomplete || e.overLimit {
		s.Complete, s.gap = false, level7
	}
}
