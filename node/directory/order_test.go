package directory

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// connectSlowly sends a CONNECT to a slow broker node. The session exists once the caller has called accept.
func (h *host) connectSlowly(key string, node fsm.NodeID) (accept func()) {
	info := session.Info{Key: fsm.DeviceKey(key), ClientID: key, Place: session.Place{Node: node}}
	info.Begun = h.sessions.Clock.Next()
	return func() {
		info.Since = time.Now()
		h.locked(func() { h.live[h.sessions.Adopt(info, relay.Pair{})] = h })
	}
}

// The owner remembers offline devices in two periods. The longer delay ends in the second one.
func TestLateRecordRepeatsItsOnlineEvent(t *testing.T) {
	for _, delay := range []time.Duration{5 * time.Second, gonePeriod} {
		runWorld(t, 3, func(w *world) {
			accept := w.hosts[0].connectSlowly("d", 1)
			w.end(w.hosts[1].connect("d", 2))
			if w.pass(delay); len(w.listOffline()) != 1 {
				w.Fatalf("after %s: %v", delay, w.events)
			}
			before := len(w.events)
			accept()
			w.checkPicture(false)
			if events := w.events[before:]; len(events) < 2 || !events[0].online || !events[1].online {
				w.Errorf("after %s, want an online event and its repetition: %v", delay, events)
			}
		})
	}
}

func TestSlowBrokerAcceptsTheOlderSessionLast(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		accept := w.hosts[0].connectSlowly("d", 1)
		newer := w.hosts[1].connect("d", 2)
		w.pass(time.Second)
		accept()
		if w.checkPicture(false); !newer.Connected() {
			w.Error("the newer session has ended")
		}
	})
}

func TestReturnAfterAnotherGatewayIsNews(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		for _, through := range []int{0, 1, 0} {
			w.hosts[through].connect("d", 1)
			w.pass(offlineAfter / 4)
		}
		w.checkPicture(false)
	})
}

func TestReturnToAnotherNodeIsNews(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		w.end(w.hosts[0].connect("d", 1))
		w.pass(offlineAfter / 4)
		w.hosts[0].connect("d", 2)
		if w.checkPicture(false); len(w.events) != 2 {
			w.Errorf("events: %v", w.events)
		}
	})
}

// Both sessions are at one node, so the gateways leave the takeover to the broker. This one keeps the older session.
func TestOlderSessionOutlivesTheNewerOne(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		info := session.Info{Key: "d", ClientID: "d", Place: session.Place{Node: 1}}
		w.hosts[0].adopt(info)
		newer := w.hosts[1].adopt(info)
		w.pass(time.Second)
		w.end(newer)
		w.checkPicture(false)
	})
}

func TestLateTakeoverSparesTheNewestSession(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		cut := w.hosts[0]
		cut.connectMany("d", 10)
		w.pass(time.Second)
		cut.moveToSide(1)
		var newest []*session.Session
		for i := range 10 { // enough for each gateway to own a key
			w.hosts[1].connect(fmt.Sprint("d", i), 2)
			newest = append(newest, cut.connect(fmt.Sprint("d", i), 1))
		}
		w.pass(time.Second)
		cut.moveToSide(0)
		w.checkPicture(false)
		if i := slices.IndexFunc(newest, func(s *session.Session) bool { return !s.Connected() }); i >= 0 {
			w.Errorf("the newest session of %s has ended", newest[i].Key)
		}
	})
}

func TestEndedSessionHasNoHolder(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		w.locked(func() { w.down = true }) // the owner keeps the record until the receiver has the offline event
		w.end(w.hosts[0].connect("d", 1))
		w.pass(2 * lazyWait)
		if holders, late := w.hosts[1].dir.FindHolders(w.Context(), "d"); len(holders) > 0 || late != "" {
			w.Errorf("holders %v, late %q", holders, late)
		}
	})
}

// An owner that has lost a stream may miss the newest session, so naming the older one would mislead a command.
func TestOwnerWithABrokenStreamNamesNoHolders(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		const devices = 10
		cut, silent := w.hosts[1], 0
		w.hosts[0].connectMany("d", devices)
		w.pass(time.Second)
		cut.moveToSide(1)
		w.locked(func() {
			for _, c := range cut.cables {
				_ = c.Close()
			}
		})
		for i := range devices {
			key := cut.connect(fmt.Sprint("d", i), 2).Key
			ctx, cancel := context.WithTimeout(w.Context(), 100*time.Millisecond)
			holders, late := w.hosts[2].dir.FindHolders(ctx, key)
			if cancel(); late == cut.id {
				silent++
			}
			if len(holders) > 0 {
				w.Errorf("%s is said to be at %v", key, holders)
			}
		}
		if silent == 0 || silent == devices {
			w.Errorf("the silent gateway is named as the late owner of %d of %d keys", silent, devices)
		}
	})
}
