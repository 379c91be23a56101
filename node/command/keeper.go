package command

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/node/transit"
)

// KeeperCall is the name under which other gateways reach [Keeper.Answer].
const KeeperCall = "command-ids"

const (
	retention      = 10 * time.Minute
	generationTime = time.Minute
	// maxEntries limits a keeper. Each distinct result counts as one entry for every entryBytes of its size.
	maxEntries = 1_000_000
	entryBytes = 64
)

type action uint8

const (
	actionPeek    action = 0
	actionClaim   action = 1 // reserve the ID if it is free
	actionSettle  action = 2 // store the result
	actionRelease action = 3 // nothing was sent under the claim
)

// keeperRequest is about one ID of one device.
type keeperRequest struct {
	Action  action    `cbor:"1,keyasint"`
	Name    [2]uint64 `cbor:"2,keyasint"` // hash of device key and ID
	Payload uint64    `cbor:"3,keyasint"` // hash
	Try     uint64    `cbor:"4,keyasint"` // random; tells whose claim it is
	Result  string    `cbor:"5,keyasint,omitempty"`
}

// status is what a keeper knows of an ID. Among several keepers, the highest one counts.
type status uint8

const (
	statusUnreachable  status = 0
	statusFree         status = 1 // or claimed by this try
	statusFull         status = 2
	statusPending      status = 3
	statusOtherPayload status = 4
	statusSettled      status = 5
)

type keeperAnswer struct {
	Status status        `cbor:"1,keyasint"`
	Age    time.Duration `cbor:"2,keyasint,omitempty"` // of a pending claim
	Result string        `cbor:"3,keyasint,omitempty"`
}

// Keeper remembers this gateway's share of the fleet's command IDs, in memory.
type Keeper struct {
	capacity int

	forwarding  sync.RWMutex  // guards predecessor, and is held during its calls; taken before mu
	predecessor *transit.Link // nil unless the old process of an upgrade has the IDs

	mu          sync.Mutex    // guards the generations and their content
	generations []*generation // the oldest first
}

// generation has the IDs of one minute, which expire together.
type generation struct {
	begun       time.Time
	entries     map[[2]uint64]entry
	results     map[string]*string // most devices of a batch have the same
	resultBytes int
}

type entry struct {
	payload, try uint64
	claimed      time.Duration // after the generation began
	result       *string       // nil while pending
}

// NewKeeper returns a Keeper without IDs.
func NewKeeper() *Keeper { return &Keeper{capacity: maxEntries} }

// Answer serves a call of another gateway.
func (k *Keeper) Answer(ctx context.Context, body []byte) ([]byte, error) {
	return keeperCall.Handle(ctx, body, func(_ context.Context, r []keeperRequest) ([]keeperAnswer, error) {
		return k.answerRequests(r), nil
	})
}

func (k *Keeper) applyRequest(r keeperRequest) keeperAnswer {
	k.mu.Lock()
	defer k.mu.Unlock()
	used := 0
	for _, g := range k.generations {
		if e, ok := g.entries[r.Name]; ok {
			return g.updateEntry(e, r)
		}
		used += len(g.entries) + g.resultBytes/entryBytes
	}
	switch {
	case r.Action == actionClaim && used >= k.capacity:
		return keeperAnswer{Status: statusFull}
	case r.Action == actionClaim, r.Action == actionSettle && used < k.capacity/2: // generated IDs leave room for claims
		g := k.openGeneration()
		e := entry{payload: r.Payload, try: r.Try, claimed: time.Since(g.begun)}
		g.entries[r.Name] = e
		return g.updateEntry(e, r)
	}
	return keeperAnswer{Status: statusFree}
}

func (g *generation) updateEntry(e entry, r keeperRequest) keeperAnswer {
	switch {
	case e.payload != r.Payload:
		return keeperAnswer{Status: statusOtherPayload}
	case e.result != nil:
		return keeperAnswer{Status: statusSettled, Result: *e.result}
	case r.Action == actionSettle:
		if e.result = g.results[r.Result]; e.result == nil {
			e.result = new(r.Result)
			g.results[r.Result] = e.result
			g.resultBytes += len(r.Result)
		}
		g.entries[r.Name] = e
	case e.try != r.Try:
		return keeperAnswer{Status: statusPending, Age: time.Since(g.begun) - e.claimed}
	case r.Action == actionRelease:
		delete(g.entries, r.Name)
	}
	return keeperAnswer{Status: statusFree}
}

// openGeneration returns the generation for new IDs. The caller holds mu.
func (k *Keeper) openGeneration() *generation {
	if n := len(k.generations); n > 0 && time.Since(k.generations[n-1].begun) < generationTime {
		return k.generations[n-1]
	}
	return k.addGeneration(0)
}

func (k *Keeper) addGeneration(age time.Duration) *generation {
	g := &generation{begun: time.Now().Add(-age), entries: map[[2]uint64]entry{}, results: map[string]*string{}}
	k.generations = append(k.generations, g)
	time.AfterFunc(generationTime+retention-age, k.dropOldest)
	return g
}

func (k *Keeper) dropOldest() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.generations = slices.Delete(k.generations, 0, 1)
}
