//go:build integration

package applications

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

const (
	rounds    = 5 // in which the candidates of a comparison take turns
	roundTime = time.Second

	groupFilter = "groups/#"
	inboxFilter = "devices/+/inbox"
	groupTopic  = "groups/all"
	// wideWindow replaces Mosquitto's default of 20 unacknowledged messages for each connection.
	wideWindow = "max_inflight_messages 1000\n"
	// nagle restores Mosquitto's default, which joins small packets and can delay one by 40 ms.
	nagle = "set_tcp_nodelay false\n"
)

// shareTopic returns when the gateway has subscribed at all brokers.
func (g gateway) shareTopic(b *testing.B, filter string) {
	await.Nil(b, "share", func() error {
		_, err := g.admin.ShareTopic(b.Context(), filter, client.SharedTopicSpec{}, client.WriteOptions{})
		return err
	})
	await.Nil(b, "shared topic", func() error {
		topic, err := g.admin.SharedTopic(b.Context(), filter)
		if err == nil && topic.State != "running" {
			err = fmt.Errorf("%s: %s", topic.State, topic.Problem)
		}
		return err
	})
}

// assignDevice returns the key of a new device at the broker with an index.
func (g gateway) assignDevice(b *testing.B, broker int) string {
	key := rand.Text()
	_, err := g.admin.PutDevice(b.Context(), key, client.DevicePut{Cluster: fmt.Sprint("c", broker)}, client.WriteOptions{})
	check(b, err)
	return key
}

// startShared returns three brokers that a gateway joins.
func startShared(b *testing.B, settings string) (brokers []string, pid int) {
	brokers = startBrokers(b, 3, settings)
	g := openGateway(b, brokers)
	g.shareTopic(b, groupFilter)
	return brokers, g.pid
}

// startBridged returns three brokers. The first has a bridge to each other one, because a ring of bridges would loop.
func startBridged(b *testing.B, filter, settings string) []string {
	leaves := startBrokers(b, 2, settings)
	for i, leaf := range leaves {
		settings += fmt.Sprintf("connection b%d\naddress %s\ntopic %s both 1\n", i, leaf, filter)
	}
	return append(startBrokers(b, 1, settings), leaves...)
}

// candidate is one side of a comparison.
type candidate struct {
	name  string
	flows []*flow
	pid   int // of the gateway, or 0
}

// compareRates floods the candidates in turn, so that a change of the machine's speed hits all. It reports medians.
func compareRates(b *testing.B, candidates ...candidate) {
	for _, c := range candidates {
		for _, f := range c.flows {
			f.awaitPath(b)
		}
	}
	rates, costs := map[string][]float64{}, map[string][]float64{}
	for b.Loop() {
		for range rounds {
			for _, c := range candidates {
				cpu := readCPUNanos(c.pid)
				messages, seconds := flood(b, c.flows, roundTime)
				rates[c.name] = append(rates[c.name], messages/seconds)
				costs[c.name] = append(costs[c.name], (readCPUNanos(c.pid)-cpu)/messages)
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	for _, c := range candidates {
		b.ReportMetric(findPercentile(rates[c.name], 50), c.name+"-msg/s")
		if c.pid != 0 {
			b.ReportMetric(findPercentile(costs[c.name], 50), c.name+"-gateway-ns/msg")
		}
		reportLosses(b, c.name, c.flows)
	}
}

func findPercentile(values []float64, percent int) float64 {
	slices.Sort(values)
	return values[len(values)*percent/100]
}

// startGroup connects a publisher and a subscriber of one group topic to each broker.
func startGroup(b *testing.B, brokers []string) (flows []*flow) {
	for i, broker := range brokers {
		flows = append(flows, newFlow(i, dialPublisher(b, broker), groupTopic))
	}
	for _, broker := range brokers {
		dialDevice(b, broker, rand.Text(), groupTopic, expectFlows(flows...))
	}
	return flows
}

// BenchmarkSharedRate compares a shared group topic with Mosquitto's bridges. A message counts once, and must reach
// three brokers.
func BenchmarkSharedRate(b *testing.B) {
	for i, settings := range []string{"", wideWindow, nagle, wideWindow + nagle} {
		b.Run([]string{"window20", "window1000", "window20nagle", "window1000nagle"}[i], func(b *testing.B) {
			brokers, pid := startShared(b, settings)
			compareRates(b,
				candidate{"turnout", startGroup(b, brokers), pid},
				candidate{"bridges", startGroup(b, startBridged(b, groupFilter, settings)), 0})
		})
	}
}

// BenchmarkSharedInboxRate is BenchmarkSharedRate for messages to single devices, with Mosquitto as installed. Each
// broker has a device, and a publisher for the device at the next broker.
func BenchmarkSharedInboxRate(b *testing.B) {
	brokers := startBrokers(b, 3, nagle)
	g := openGateway(b, brokers)
	g.shareTopic(b, inboxFilter)
	startRing := func(brokers []string) (flows []*flow) {
		for i, broker := range brokers {
			next := (i + 1) % len(brokers)
			key := g.assignDevice(b, next)
			flows = append(flows, newFlow(i, dialPublisher(b, broker), "devices/"+key+"/inbox"))
			dialDevice(b, brokers[next], key, flows[i].topic, expectFlows(flows[i]))
		}
		return flows
	}
	compareRates(b,
		candidate{"turnout", startRing(brokers), g.pid},
		candidate{"bridges", startRing(startBridged(b, inboxFilter, nagle)), 0})
}

// stopwatch times the messages that are published at the first of three brokers.
type stopwatch struct {
	flow      *flow
	published []time.Time
	arrived   [3][]time.Time // by broker, then by number; zero for a lost message
}

func newStopwatch(b *testing.B, brokers []string, messages int) *stopwatch {
	w := &stopwatch{flow: newFlow(0, dialPublisher(b, brokers[0]), groupTopic)}
	for i, broker := range brokers {
		w.arrived[i] = make([]time.Time, messages)
		count := expectFlows(w.flow)
		dialDevice(b, broker, rand.Text(), groupTopic, func(payload []byte) {
			if number := readNumber(payload); number > 0 {
				w.arrived[i][number-1] = time.Now()
			}
			count(payload)
		})
	}
	w.flow.awaitPath(b)
	return w
}

// publish sends one message each millisecond, and catches up after a delay.
func (w *stopwatch) publish(messages int) {
	began := time.Now()
	for i := range messages {
		time.Sleep(time.Until(began.Add(time.Duration(i) * time.Millisecond)))
		w.published = append(w.published, time.Now())
		w.flow.publish(1)
	}
	w.flow.awaitSinks(0)
}

// report compares each delivery at another broker with that of the same message at the publisher's broker.
func (w *stopwatch) report(b *testing.B, name string) {
	var total, added []float64
	for _, remote := range w.arrived[1:] {
		for i, arrival := range remote {
			if local := w.arrived[0][i]; !arrival.IsZero() && !local.IsZero() {
				total = append(total, arrival.Sub(w.published[i]).Seconds()*1000)
				added = append(added, arrival.Sub(local).Seconds()*1000)
			}
		}
	}
	if len(added) == 0 {
		b.Fatalf("%s: no message crossed", name)
	}
	b.ReportMetric(findPercentile(added, 50), name+"-added-p50-ms")
	b.ReportMetric(findPercentile(added, 99), name+"-added-p99-ms")
	b.ReportMetric(findPercentile(total, 99), name+"-total-p99-ms")
	reportLosses(b, name, []*flow{w.flow})
}

// BenchmarkSharedLatency measures how much later the subscribers at other brokers get 1,000 messages a second.
func BenchmarkSharedLatency(b *testing.B) {
	const perRound = int(roundTime / time.Millisecond)
	brokers, _ := startShared(b, "")
	shared := newStopwatch(b, brokers, b.N*rounds*perRound)
	bridged := newStopwatch(b, startBridged(b, groupFilter, ""), b.N*rounds*perRound)
	for range b.N * rounds {
		shared.publish(perRound)
		bridged.publish(perRound)
	}
	b.ReportMetric(0, "ns/op")
	shared.report(b, "turnout")
	bridged.report(b, "bridges")
}

// BenchmarkSharedDirect compares what a message for one device costs with 5 and 50 brokers. Four devices are connected
// through the gateway, and their messages are published at a fifth broker.
func BenchmarkSharedDirect(b *testing.B) {
	var candidates []candidate
	for _, n := range []int{5, 50} {
		brokers := startBrokers(b, n, "")
		g := openGateway(b, brokers)
		g.shareTopic(b, inboxFilter)
		c := candidate{name: fmt.Sprint("of", n), pid: g.pid}
		for i := range 4 {
			key := g.assignDevice(b, i+1)
			f := newFlow(i, dialPublisher(b, brokers[0]), "devices/"+key+"/inbox")
			dialDevice(b, g.devices, key, f.topic, expectFlows(f))
			c.flows = append(c.flows, f)
		}
		candidates = append(candidates, c)
	}
	compareRates(b, candidates...)
}

// BenchmarkSharedOthers compares traffic on other topics at gateways with and without a shared topic. At each of three
// brokers, one device publishes to another. All are connected through the gateway.
func BenchmarkSharedOthers(b *testing.B) {
	var candidates []candidate
	for _, name := range []string{"without", "with"} {
		g := openGateway(b, startBrokers(b, 3, ""))
		if name == "with" {
			g.shareTopic(b, groupFilter)
		}
		c := candidate{name: name, pid: g.pid}
		for i := range 3 {
			key := g.assignDevice(b, i)
			f := newFlow(i, dialDevice(b, g.devices, key, "", nil), "devices/"+key+"/up")
			dialDevice(b, g.devices, g.assignDevice(b, i), f.topic, expectFlows(f))
			c.flows = append(c.flows, f)
		}
		candidates = append(candidates, c)
	}
	compareRates(b, candidates...)
}
