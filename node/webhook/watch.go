package webhook

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// After a crash of a gateway, nobody else would know which devices were connected there. So each gateway keeps a copy of the sessions of one other: the
// running gateway before it in the order that all agree on, the last one before the first. It lists them once, and then follows what happens there.

// Fleet knows the other gateways.
type Fleet interface {
	// Gateways returns all gateways in an order that all of them agree on, this one included. ok is false while this gateway cannot tell which ones run.
	Gateways() (list []Neighbour, ok bool)
	// FollowDevices returns what happened to the devices of a gateway after a position. Position 0 is the present.
	FollowDevices(ctx context.Context, gateway string, after uint64) (News, error)
	// EachSession calls f for every session of a gateway.
	EachSession(ctx context.Context, gateway string, f func(*connlog.Entry)) error
}

// Neighbour is a gateway of the fleet.
type Neighbour struct {
	ID, Name string
	Alive    bool
}

// News is what happened to the devices of a gateway.
type News struct {
	Entries   []connlog.Entry
	Last      uint64 // position to go on after
	Gap       bool   // something before these entries is not known any more
	Restarted bool   // the gateway began anew since the position
	More      bool   // ask again at once
}

// watched are the sessions of the other gateway that this one follows, and those of gateways that crashed. The owner of presence holds the lock.
type watched struct {
	ward    *ward
	crashed []*ward
	sights  map[string]sight // by gateway
}

// ward is a gateway whose sessions are known here.
type ward struct {
	place
	sessions map[uint64]remote // by device
	places   []spot            // that sessions refer to
	position uint64            // of the last news; 0: nothing is known yet
	complete bool              // sessions has all of them
	listed   time.Time         // when they were listed last

	crashedAt time.Time
	resumed   bool // it seemed to have crashed, and the next news tell whether it did
}

// remote is a session on another gateway. There may be millions, so it is small.
type remote struct {
	text  string // device key and client identifier, once if they are the same
	split int32  // length of the key, -1 if they are the same
	place uint32 // in ward.places
	begun int64  // see connlog.Entry
}

type spot struct{ cluster, node string }

func newWard(at place) *ward { return &ward{place: at, sessions: map[uint64]remote{}} }

// note takes in that a session began or ended there. News may come twice, and about sessions that were listed already.
func (w *ward) note(e *connlog.Entry) {
	if e.Key == "" && e.ClientID == "" {
		return
	}
	id, _, _ := identify(e)
	have, known := w.sessions[id]
	switch {
	case known && have.begun > e.Begun: // about an older session
	case e.Event == connlog.Ended:
		delete(w.sessions, id)
	case e.Event == connlog.Connected:
		r := remote{text: e.Key, split: -1, place: w.placeOf(spot{e.Cluster, e.Node}), begun: e.Begun}
		if e.ClientID != e.Key {
			r.text, r.split = e.Key+e.ClientID, int32(len(e.Key))
		}
		w.sessions[id] = r
	}
}

// placeOf returns the number of a broker node. The latest is nearly always the right one, or near it: there are few.
func (w *ward) placeOf(s spot) uint32 {
	for i := len(w.places) - 1; i >= 0; i-- {
		if w.places[i] == s {
			return uint32(i)
		}
	}
	w.places = append(w.places, s)
	return uint32(len(w.places) - 1)
}

func (r *remote) device() (key, client string) {
	if r.split < 0 {
		return r.text, r.text
	}
	return r.text[:r.split], r.text[r.split:]
}

// returned forgets a session whose device has a later one elsewhere.
func (w *ward) returned(id uint64, begun int64) {
	if r, ok := w.sessions[id]; ok && r.begun < begun {
		delete(w.sessions, id)
	}
}

// elsewhere takes in sessions that began on other gateways.
func (w *watched) elsewhere(begun []proxy.Begun) {
	for _, b := range begun {
		w.began(b.Device.Client, int64(b.At))
	}
}

// began takes in that a session began on some gateway.
func (w *watched) began(id uint64, begun int64) {
	if w.ward != nil {
		w.ward.returned(id, begun)
	}
	for _, c := range w.crashed {
		c.returned(id, begun)
	}
}

const (
	watchPause = time.Second      // between two questions for news
	listPause  = 10 * time.Second // between two listings of all sessions, if news are lost again and again
)

// watch keeps the copy until ctx ends.
func (w *Webhook) watch(ctx context.Context) {
	tick := time.NewTicker(watchPause)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if w.retireWatch() {
			return
		}
		w.lookAround(ctx, time.Now())
	}
}

func (w *Webhook) lookAround(ctx context.Context, now time.Time) {
	if list, ok := w.fleet.Gateways(); ok && w.handOver.Load() == nil {
		w.judge(list, now)
		w.follow(ctx)
	}
}

// follow takes in the news of the gateway that this one watches.
func (w *Webhook) follow(ctx context.Context) {
	w.mu.Lock()
	at := w.watched.ward
	w.mu.Unlock()
	for at != nil && ctx.Err() == nil {
		news, err := w.fleet.FollowDevices(ctx, at.id, at.position)
		if err != nil {
			return // judge finds out whether it has crashed
		}
		w.mu.Lock()
		switch {
		case news.Restarted:
			at = w.restarted(at, time.Now())
		case at.resumed:
			w.survived(at, time.Now())
		}
		if at.complete = at.complete && !news.Gap; at.complete {
			for i := range news.Entries {
				at.note(&news.Entries[i])
			}
		}
		at.position = news.Last
		complete := at.complete
		w.mu.Unlock()
		switch {
		case complete && !news.More, !complete && time.Since(at.listed) < listPause:
			return
		case !complete:
			w.list(ctx, at) // and then what happened meanwhile
		}
	}
}

// list copies all sessions of a gateway. What happens there meanwhile is in the news after at.position.
func (w *Webhook) list(ctx context.Context, at *ward) {
	at.listed = time.Now() // only this goroutine uses it
	fresh := newWard(at.place)
	err := w.fleet.EachSession(ctx, at.id, fresh.note)
	w.mu.Lock()
	defer w.mu.Unlock()
	if at.complete = err == nil; at.complete {
		at.sessions, at.places = fresh.sessions, fresh.places
	}
}
