// Package memory bounds the memory that clients can make a gateway hold.
//
// The [Budget] follows from the memory limit of the process. It is divided into one [Pool] for each kind of consumer, so
// a client that has not logged in cannot displace an application, and an upload cannot lock devices out. A consumer
// opens a [Holding] and reports its estimated size. When a pool is full, the largest or the newest consumer is refused.
//
// Sessions of devices and the tables are outside the budget, so they are never refused here. Consumers also leave out a
// small allowance, which keeps ordinary traffic away from the pools' locks.
package memory

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"runtime/debug"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/prometheus/client_golang/prometheus"
)

// MinBudget is the smallest budget, in bytes.
const MinBudget = 16 << 20

// Without a limit, the gateway may share its machine. Then the pools that any MQTT client can fill stay at these sizes.
const (
	defaultConnects = 32 << 20
	defaultMessages = 192 << 20
)

// Limits are what a budget is derived from, in bytes. 0 means none.
type Limits struct {
	Configured int64 // the budget itself
	Process    int64 // of the cgroup or GOMEMLIMIT
	Machine    int64
	MaxPacket  int64 // the largest max_packet_bytes that the operator has set
}

// FindLimits reads the limits of the process and the machine.
func FindLimits() Limits {
	machine, _ := memlimit.FromSystem() // 0 if unknown
	l := Limits{Process: findCgroupLimit(), Machine: int64(machine)}
	if soft := debug.SetMemoryLimit(-1); soft != math.MaxInt64 && os.Getenv("GOMEMLIMIT") != "" {
		l.Process = min(soft, cmp.Or(l.Process, soft))
	}
	return l
}

// findCgroupLimit returns the memory limit of the container or service. It returns 0 if there is none below the
// memory of the machine.
func findCgroupLimit() int64 {
	limit, err := memlimit.FromCgroup()
	if machine, _ := memlimit.FromSystem(); err != nil || machine > 0 && limit > machine {
		return 0
	}
	return int64(limit)
}

// Budget has the pools of one gateway. It is a prometheus.Collector.
type Budget struct {
	Connects     *Pool // connections of devices and applications before their login
	Applications *Pool // buffers, goroutines and filters of connected applications
	Messages     *Pool // waiting messages and requests of applications
	Uploads      *Pool // request bodies and device lists of the admin API

	limit                int64 // of the process
	refused              chan struct{}
	size, used, refusals *prometheus.Desc
}

// New divides the configured budget, or half of the available memory.
func New(l Limits) *Budget {
	part := max(MinBudget, cmp.Or(l.Configured, cmp.Or(l.Process, l.Machine, 2<<30)/2)) / 16
	connects, messages := 2*part, 5*part
	if l.Configured == 0 && l.Process == 0 {
		connects, messages = min(connects, defaultConnects), min(messages, max(defaultMessages, 3*l.MaxPacket))
	}
	describe := func(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, []string{"pool"}, nil) }
	refused := make(chan struct{}, 1)
	return &Budget{
		Connects:     &Pool{name: "connects", size: connects, refused: refused},
		Applications: &Pool{name: "applications", size: 3 * part, refused: refused},
		Messages:     &Pool{name: "messages", size: messages, refused: refused},
		Uploads:      &Pool{name: "uploads", size: 6 * part, refused: refused},

		limit:    l.Process,
		refused:  refused,
		size:     describe("turnout_memory_budget_bytes", "Size of each pool of the memory budget."),
		used:     describe("turnout_memory_budget_used_bytes", "Estimated memory that clients hold in each pool."),
		refusals: describe("turnout_memory_budget_refusals_total", "Clients refused or disconnected because a pool was full."),
	}
}

// LimitHeap makes the runtime collect garbage before the process reaches its limit, because the budget counts only live
// memory. GOMEMLIMIT takes precedence.
func (b *Budget) LimitHeap() {
	if b.limit > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(b.limit / 10 * 9)
	}
}

func (b *Budget) listPools() []*Pool {
	return []*Pool{b.Connects, b.Applications, b.Messages, b.Uploads}
}

// Refused receives a value after a refusal.
func (b *Budget) Refused() <-chan struct{} { return b.refused }

// TakeShortage names the pools that have refused a consumer since the last call. It returns "" if none has.
func (b *Budget) TakeShortage() string {
	var full []string
	for _, p := range b.listPools() {
		if p.short.Swap(false) {
			full = append(full, fmt.Sprintf("%s (%d MiB)", p.name, p.size>>20))
		}
	}
	return strings.Join(full, ", ")
}

// Describe implements prometheus.Collector.
func (b *Budget) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(b, out) }

// Collect implements prometheus.Collector.
func (b *Budget) Collect(out chan<- prometheus.Metric) {
	for _, p := range b.listPools() {
		out <- prometheus.MustNewConstMetric(b.size, prometheus.GaugeValue, float64(p.size), p.name)
		out <- prometheus.MustNewConstMetric(b.used, prometheus.GaugeValue, float64(p.Used()), p.name)
		out <- prometheus.MustNewConstMetric(b.refusals, prometheus.CounterValue, float64(p.refusals.Load()), p.name)
	}
}

// OrUnlimited returns b, or for nil a budget that refuses nothing.
func (b *Budget) OrUnlimited() *Budget {
	if b == nil {
		return New(Limits{Configured: 1 << 60})
	}
	return b
}
