package limit

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/proxy/budget"
)

// Kind is the limit that a device has exceeded, and Action is what the gateway did about it.
type (
	Kind   string
	Action string
)

// The kinds and actions, as metrics and the API show them.
const (
	KindLoop     Kind = "loop"
	KindConnects Kind = "connects"
	KindMessages Kind = "messages"
	KindBytes    Kind = "bytes"

	ActionSlowed   Action = "slowed"
	ActionRefused  Action = "refused"
	ActionReported Action = "reported"
)

const (
	maxOffenders = 1000
	// episodeGap is how long a device must stay within a limit to leave the list.
	episodeGap = 15 * time.Minute
	// logPause bounds the log when many devices exceed a new limit at once. The log then omits some.
	logPause = 100 * time.Millisecond
)

// Offender is one episode of a device above one limit, with one action. Client is the latest one.
type Offender struct {
	Client
	Kind        Kind
	Action      Action
	Count       uint64 // connects, messages or bytes
	Seconds     int    // in which Count grew
	First, Last time.Time
}

type offenderID struct {
	Client // only its name and cluster
	kind   Kind
	action Action
}

// Offenders is a bounded list of the devices that were above a limit lately. Any goroutine may use it.
type Offenders struct {
	Excess *prometheus.CounterVec // for the caller to register

	begun chan Offender
	mu    sync.Mutex
	all   map[offenderID]*Offender
}

// NewOffenders returns an empty list.
func NewOffenders() *Offenders {
	o := &Offenders{begun: make(chan Offender, 16), all: map[offenderID]*Offender{}}
	o.Excess = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "turnout_device_excess_total",
		Help: "Connects, messages and bytes above the limit of one device, by limit and by what the gateway did.",
	}, []string{"limit", "action"})
	for action, kinds := range map[Action][]Kind{
		ActionRefused:  {KindLoop, KindConnects},
		ActionSlowed:   {KindConnects, KindMessages, KindBytes},
		ActionReported: {KindConnects, KindMessages, KindBytes},
	} {
		for _, kind := range kinds {
			o.Excess.WithLabelValues(string(kind), string(action))
		}
	}
	return o
}

func (o *Offenders) noteExcess(now time.Time, c Client, kind Kind, action Action, count uint64) {
	o.Excess.WithLabelValues(string(kind), string(action)).Add(float64(count))
	id := offenderID{Client{Key: c.Key, Cluster: c.Cluster}, kind, action}
	if c.Key == "" {
		id.ClientID, id.IDTail = c.ClientID, c.IDTail
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	e := o.all[id]
	if e == nil || now.Sub(e.Last) > episodeGap {
		// A device that has offended for longer may be quiet for longer.
		makeRoom(o.all, maxOffenders, func(e *Offender) int64 { return e.Last.Unix() + min(10*int64(e.Seconds), 600) })
		e = &Offender{Client: c, Kind: kind, Action: action, First: now}
		o.all[id] = e
		select {
		case o.begun <- *e:
		default:
		}
	}
	if now.Unix() > e.Last.Unix() {
		e.Seconds, e.Last = e.Seconds+1, now
	}
	e.Client, e.Count = c, e.Count+count
}

// makeRoom removes the entry of the least worth among a few, if the map is full. Event loops cannot wait for a search.
func makeRoom[K comparable, V any](m map[K]V, size int, worth func(V) int64) {
	const sample = 8
	if len(m) < size {
		return
	}
	var victim K
	least, seen := int64(0), 0
	for key, value := range m {
		if w := worth(value); seen == 0 || w < least {
			victim, least = key, w
		}
		if seen++; seen == sample {
			break
		}
	}
	delete(m, victim)
}

// List returns the current episodes, the longest first.
func (o *Offenders) List(now time.Time) (list []Offender) {
	o.mu.Lock()
	maps.DeleteFunc(o.all, func(_ offenderID, e *Offender) bool { return now.Sub(e.Last) > episodeGap })
	for _, e := range o.all {
		list = append(list, *e)
	}
	o.mu.Unlock()
	slices.SortFunc(list, func(a, b Offender) int { return b.Seconds - a.Seconds })
	return list
}

// LogEpisodes writes one line for each new episode until ctx ends.
func (o *Offenders) LogEpisodes(ctx context.Context, log *slog.Logger) {
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-o.begun:
			log.Info("device exceeds a limit", "key", string(e.Key), "client_id", e.ClientID, "remote", e.Remote.String(),
				"limit", string(e.Kind), "action", string(e.Action))
			budget.Sleep(ctx, logPause)
		}
	}
}
