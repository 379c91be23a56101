//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// loadConfig is the file that says what load there is.
type loadConfig struct {
	Seed     uint64            `json:"seed"`
	Entrance string            `json:"entrance"` // host:port where devices connect
	Admin    string            `json:"admin"`    // URL of the load balancer's admin port
	Gateways map[string]string `json:"gateways"` // URLs of admin APIs by name of the gateway
	Token    string            `json:"token"`    // that the admin APIs ask for
	Devices  int               `json:"devices"`  // at the beginning, which stay
	Arrival  time.Duration     `json:"arrival"`  // from one new device to the next
	Life     time.Duration     `json:"life"`     // of those, after which they are not seen again
	Pace     time.Duration     `json:"pace"`     // from one message of a device to the next
	Stay     time.Duration     `json:"stay"`     // mean length of a session
	Clusters []string          `json:"clusters"` // that the operator moves devices to
	Watched  []string          `json:"watched"`  // clusters whose nodes are listed
	Values   []string          `json:"values"`   // clusters that the linearizable records name
	Clients  int               `json:"clients"`  // that read and write those
	Epoch    time.Duration     `json:"epoch"`    // for which they use the same records
}

// load is the crowd of devices and the clients of the admin API.
type load struct {
	config loadConfig
	record *history.Recorder

	devicesOver  context.CancelFunc
	devices      sync.WaitGroup
	clientsOver  context.CancelFunc
	clients      sync.WaitGroup
	linear       *writers
	resume       func() // starts writes and arrivals
	observers    sync.WaitGroup
	arrived      int // devices that came after the beginning
	receiverDown atomic.Bool
	devicesGone  atomic.Bool

	mu sync.Mutex
	// Devices that live and were served at least once, by what leads them.
	known   []string // the operator
	steered steered

	all []*device // that have started
}

func loadMain(ctx context.Context, flags *flag.FlagSet, args []string) error {
	dir := flags.String("record", ".", "directory of recordings")
	config := flags.String("config", "", "file that says what load there is")
	control := flags.String("control", ":9000", "address for orders, the webhook and the registry")
	if err := flags.Parse(args); err != nil {
		return err
	}
	l := &load{}
	text, err := os.ReadFile(*config)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, &l.config); err != nil {
		return fmt.Errorf("read %s: %w", *config, err)
	}
	if l.record, err = history.NewRecorder(*dir, "load"); err != nil {
		return err
	}
	err = serveHTTP(ctx, *control, l.newHandler(ctx))
	l.observers.Wait()
	l.devices.Wait()
	l.clients.Wait()
	return errors.Join(err, l.record.Close())
}

// newHandler serves the orders of the stand and the requests of gateways. The load ends with ctx.
func (l *load) newHandler(ctx context.Context) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /start", l.answer(func(context.Context) error { return l.start(ctx) }))
	mux.HandleFunc("POST /quiesce", l.answer(l.quiesce))
	mux.HandleFunc("POST /finish", l.answer(l.finish))
	mux.HandleFunc("POST /webhook", l.receiveEvents)
	mux.HandleFunc("POST /registry", l.placeDevice)
	for pattern, do := range map[string]func(){
		"GET /ready":           func() {},
		"POST /resume":         func() { l.resume() },
		"POST /silence":        l.silenceDevices,
		"POST /drop-devices":   func() { l.devicesGone.Store(true) },
		"POST /return-devices": func() { l.devicesGone.Store(false) },
		"POST /stop-receiver":  func() { l.receiverDown.Store(true) },
		"POST /start-receiver": func() { l.receiverDown.Store(false) },
	} {
		mux.HandleFunc(pattern, func(http.ResponseWriter, *http.Request) { do() })
	}
	return mux
}

// answer makes a handler of a step, which may take as long as the caller says by within.
func (l *load) answer(step func(context.Context) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		within, err := time.ParseDuration(r.FormValue("within"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), within)
		defer cancel()
		if err := step(ctx); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
}

func (l *load) start(ctx context.Context) error {
	ctx, l.devicesOver = context.WithCancel(ctx)
	if err := l.startSteadyDevices(ctx); err != nil {
		return err
	}
	for i := range l.config.Devices {
		l.newDevice(ctx, i+1)
	}
	l.startObservers(ctx)
	l.linear = newWriters(l)
	l.resume = func() { l.startClients(ctx) }
	l.resume()
	return nil
}

// startClients starts writes and arrivals, which quiesce ends.
func (l *load) startClients(devices context.Context) {
	var clients context.Context
	clients, l.clientsOver = context.WithCancel(devices)
	l.clients.Go(func() { l.arrive(clients, devices) })
	for _, work := range []func(context.Context){l.operate, l.rule, l.move, l.shuttle, l.linear.run} {
		l.clients.Go(func() { work(clients) })
	}
}

// arrive lets new devices come while clients lasts; they stay for their life, at most while devices lasts.
func (l *load) arrive(clients, devices context.Context) {
	for wait(clients, l.config.Arrival); clients.Err() == nil; wait(clients, l.config.Arrival) {
		l.arrived++
		length := l.config.Life
		if l.arrived%3 != 0 { // so that devices leave during the faults of a short run too
			length /= 10
		}
		life, over := context.WithTimeout(devices, length)
		context.AfterFunc(life, over)
		l.newDevice(life, l.config.Devices+l.arrived)
	}
}

// silenceDevices has every third connected device abandon its connection.
func (l *load) silenceDevices() {
	devices := l.listDevices()
	for i := len(devices) - 1; i >= 0; i -= 3 {
		select {
		case devices[i].silence <- struct{}{}:
		default:
		}
	}
}

func (l *load) listDevices() []*device {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all
}

// addDevice returns a device that does not run yet.
func (l *load) addDevice(id string, n int) *device {
	d := &device{
		served: func() {}, gone: &l.devicesGone, silence: make(chan struct{}),
		id: id, version: byte(4 + n%2), entrance: l.config.Entrance, pace: l.config.Pace, stay: l.config.Stay,
		record: l.record, rand: rand.New(rand.NewPCG(l.config.Seed, uint64(n))),
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, d)
	return d
}

func (l *load) newDevice(ctx context.Context, n int) {
	d := l.addDevice(fmt.Sprintf("device-%05d", n), n)
	if n > l.config.Devices {
		ctx, d.giveUp = context.WithCancel(ctx)
	}
	leads := l.steered.steeredBy(n)
	if n%4 < 2 { // each half has both versions of MQTT
		leads = &l.known
	}
	if leads != nil {
		d.served = sync.OnceFunc(func() { l.know(leads, d.id) })
	}
	l.devices.Go(func() {
		d.run(ctx)
		if leads != nil {
			l.forget(leads, d.id)
		}
	})
}

func (l *load) know(list *[]string, id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*list = append(*list, id)
}

// forget has a device left alone that does not come back.
func (l *load) forget(list *[]string, id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*list = slices.DeleteFunc(*list, func(other string) bool { return other == id })
}

// quiesce ends writes and arrivals, and returns when each has its outcome. Devices go on.
func (l *load) quiesce(ctx context.Context) error {
	l.clientsOver()
	return waitFor(ctx, "the last writes to be answered", &l.clients)
}

// finish ends the devices and writes down what the gateways have in the end.
func (l *load) finish(ctx context.Context) error {
	l.devicesOver()
	l.observers.Wait()
	return errors.Join(waitFor(ctx, "the devices to leave", &l.devices), l.linear.finish(ctx), l.inventory(ctx))
}

// waitFor waits for a group until ctx ends.
func waitFor(ctx context.Context, what string, group *sync.WaitGroup) error {
	over := make(chan struct{})
	go func() {
		group.Wait()
		close(over)
	}()
	select {
	case <-over:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for %s: %w", what, ctx.Err())
	}
}
