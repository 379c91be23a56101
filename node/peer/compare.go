package peer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// The leader compares the checksum of every gateway's tables with its own checksum at the same index. All tables come from the same log, so a
// difference means that a disk, memory or a release is at fault. Nothing else in the cluster would notice it.

// pathChecksum asks for index and checksum of the tables.
const pathChecksum = "/v1/checksum"

// checksumReply is an fsm.Checksum.
type checksumReply struct {
	Index uint64 `cbor:"1,keyasint"`
	Sum   uint64 `cbor:"2,keyasint"`
}

const (
	// compareWait bounds one comparison of all gateways.
	compareWait = 15 * time.Second
	// checksumWait bounds the calls of one comparison. A gateway that takes longer has applied too much meanwhile to be compared.
	checksumWait = 2 * time.Second
	// maxSums bounds how many of its own checksums the leader remembers during a comparison.
	maxSums = 4096
)

// Results of comparing one gateway's tables, as a metric label.
const (
	comparedSame        = "same"
	comparedDifferent   = "different"
	comparedSkipped     = "skipped" // the leader has no checksum for the same index
	comparedUnreachable = "unreachable"
)

func (d *duties) answerChecksum(context.Context, link.Request[struct{}]) (checksumReply, error) {
	sum := d.tables.Status().Checksum
	return checksumReply{sum.Index, sum.Sum}, nil
}

// compareTables compares all tables every [Timing.Compare] and keeps the alarm about differences.
func (d *duties) compareTables(ctx context.Context) {
	differ := map[fsm.GatewayID]string{} // the text about each gateway whose tables differ
	defer func() {
		d.alarms.set(alarmDiffer, "") // the next leader finds out for itself
		d.metrics.lag.Reset()
	}()
	for ctx.Err() == nil {
		d.compareAll(ctx, differ)
		d.alarms.set(alarmDiffer, differText(differ))
		sleep.For(ctx, d.timing.Compare)
	}
}

func differText(differ map[fsm.GatewayID]string) string {
	var texts []string
	for _, id := range slices.Sorted(maps.Keys(differ)) {
		texts = append(texts, differ[id])
	}
	return strings.Join(texts, "; ")
}

// compareAll compares every gateway of the roster once and updates differ. Gateways that it cannot compare now keep their text.
func (d *duties) compareAll(ctx context.Context, differ map[fsm.GatewayID]string) {
	ctx, cancel := context.WithTimeout(ctx, compareWait)
	defer cancel()
	own := d.rememberSums(ctx)
	sleep.For(ctx, d.timing.Tick/10) // the others are a little behind
	replies := d.askChecksums(ctx)
	for _, r := range replies {
		if r != nil && d.tables.WaitIndex(ctx, r.Index) != nil {
			break // those that are ahead of this gateway are skipped
		}
	}
	sums := own.stop()
	if ctx.Err() != nil {
		return
	}
	index := d.tables.Index()
	topo := d.tables.Topology()
	d.metrics.lag.Reset()
	for id, r := range replies {
		result := comparedUnreachable
		if r != nil {
			result = judge(sums, r)
			d.metrics.lag.WithLabelValues(string(id)).Set(float64(index - min(r.Index, index)))
		}
		d.metrics.compared.WithLabelValues(result).Inc()
		switch result {
		case comparedSame:
			delete(differ, id)
		case comparedDifferent:
			g, _ := topo.Gateway(id)
			differ[id] = fmt.Sprintf("the tables of gateway %q (%s) differ from those of the leader at index %d", g.Name, id, r.Index)
		}
	}
	for id := range differ {
		if _, ok := topo.Gateway(id); !ok {
			delete(differ, id)
		}
	}
}

// judge compares a reply with the leader's checksums by index.
func judge(own map[uint64]uint64, r *checksumReply) string {
	switch sum, ok := own[r.Index]; {
	case !ok:
		return comparedSkipped
	case sum != r.Sum:
		return comparedDifferent
	}
	return comparedSame
}

// askChecksums asks every other gateway of the roster at once. The reply is nil if a gateway did not answer.
func (d *duties) askChecksums(ctx context.Context) map[fsm.GatewayID]*checksumReply {
	ctx, cancel := context.WithTimeout(ctx, checksumWait)
	defer cancel()
	replies := map[fsm.GatewayID]*checksumReply{}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for _, g := range d.tables.Topology().Gateways {
		if g.ID == d.id {
			continue
		}
		asked.Go(func() {
			reply := &checksumReply{}
			if err := d.link.Call(ctx, link.Target{ID: g.ID, Address: g.PeerAddress}, pathChecksum, struct{}{}, reply); err != nil {
				reply = nil
			}
			mu.Lock()
			defer mu.Unlock()
			replies[g.ID] = reply
		})
	}
	asked.Wait()
	return replies
}

// ownSums are the checksums that the tables of this gateway have had, by index.
type ownSums struct {
	byIndex map[uint64]uint64 // of the goroutine until done is closed
	cancel  context.CancelFunc
	done    chan struct{}
}

// rememberSums records the checksums of the tables until stop. Under writes the tables of two gateways are hardly ever at the same index at the
// moment of a call. Entries that are applied together leave gaps.
func (d *duties) rememberSums(ctx context.Context) *ownSums {
	ctx, cancel := context.WithCancel(ctx)
	o := &ownSums{byIndex: map[uint64]uint64{}, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(o.done)
		for len(o.byIndex) < maxSums {
			sum := d.tables.Status().Checksum
			o.byIndex[sum.Index] = sum.Sum
			if d.tables.WaitIndex(ctx, sum.Index+1) != nil {
				sum = d.tables.Status().Checksum
				o.byIndex[sum.Index] = sum.Sum
				return
			}
		}
	}()
	return o
}

// stop ends the recording and returns the checksums, including the present one.
func (o *ownSums) stop() map[uint64]uint64 {
	o.cancel()
	<-o.done
	return o.byIndex
}
