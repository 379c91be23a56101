package command

import (
	"context"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/node/transit"
)

// During an upgrade, the keeper of the old process answers for both. The successor fetches its IDs at the end.
const (
	callApply = "keeper-apply"
	callIDs   = "keeper-ids"
)

type savedGeneration struct {
	Age     time.Duration           `cbor:"1,keyasint"`
	Entries map[string][]savedEntry `cbor:"2,keyasint"` // by result; empty: pending
}

type savedEntry struct {
	Name    [2]uint64     `cbor:"1,keyasint"`
	Payload uint64        `cbor:"2,keyasint"`
	Try     uint64        `cbor:"3,keyasint"`
	Claimed time.Duration `cbor:"4,keyasint"`
}

// BeginHandOver implements transit.Part.
func (k *Keeper) BeginHandOver(l *transit.Link) {
	transit.Offer(l, callIDs, k.exportGenerations)
	transit.Handle(l, callApply, func(_ context.Context, requests []keeperRequest) ([]keeperAnswer, error) {
		return k.answerRequests(requests), nil
	})
}

// JoinHandOver implements transit.Part.
func (k *Keeper) JoinHandOver(l *transit.Link) error {
	k.predecessor = l
	return nil
}

// EndHandOver implements transit.Part.
func (k *Keeper) EndHandOver(l *transit.Link) {
	k.forwarding.Lock()
	defer k.forwarding.Unlock()
	k.predecessor = nil
	saved, _ := transit.Fetch[[]savedGeneration](l, callIDs) // a crash loses them, as at any other time
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range saved {
		g := k.addGeneration(s.Age)
		for result, list := range s.Entries {
			var shared *string
			if result != "" {
				shared, g.results[result] = &result, &result
				g.resultBytes += len(result)
			}
			for _, e := range list {
				g.entries[e.Name] = entry{e.Payload, e.Try, e.Claimed, shared}
			}
		}
	}
}

func (k *Keeper) exportGenerations() (out []savedGeneration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, g := range k.generations {
		byResult := map[string][]savedEntry{}
		for name, e := range g.entries {
			result := ""
			if e.result != nil {
				result = *e.result
			}
			byResult[result] = append(byResult[result], savedEntry{name, e.payload, e.try, e.claimed})
		}
		out = append(out, savedGeneration{time.Since(g.begun), byResult})
	}
	return out
}

// answerRequests applies requests in the process that has the IDs.
func (k *Keeper) answerRequests(requests []keeperRequest) []keeperAnswer {
	k.forwarding.RLock()
	defer k.forwarding.RUnlock()
	answers := make([]keeperAnswer, len(requests))
	if k.predecessor != nil {
		ctx, cancel := context.WithTimeout(context.Background(), keeperWait)
		defer cancel()
		forwarded, err := transit.Call[[]keeperAnswer](ctx, k.predecessor, callApply, requests)
		if copy(answers, forwarded); !errors.Is(err, transit.ErrGone) {
			return answers
		}
	}
	for i, r := range requests {
		answers[i] = k.applyRequest(r)
	}
	return answers
}
