package fleet

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// searchWait limits a whole search for duplicates, including the closing of the older sessions.
const searchWait = 25 * time.Second

// maxParts is into how many parts the hashes are divided at most. With the limit on digests in memory that is enough for about 1000 million sessions.
const maxParts = 1 << 10

// maxExactBytes limits the texts of the sessions that are compared exactly.
const maxExactBytes = 8 << 20

// FindDuplicates implements api.Sessions. It looks at every session of all gateways: first at hashes, a limited number at a time, then
// exactly at the sessions whose hash is at two nodes. If a gateway is missing or there are more duplicates than the limit, it finds fewer,
// and never a wrong one: a session counts as the older one only if a newer one was seen.
func (f *Fleet) FindDuplicates(ctx context.Context, q api.DuplicateQuery) client.Duplicates {
	ctx, cancel := context.WithTimeout(ctx, searchWait)
	defer cancel()
	s := search{gateways: &f.gateways, maxDigests: f.maxDigests, salt: make([]byte, 16), missing: map[fsm.GatewayID]bool{}}
	rand.Read(s.salt)
	pairs := s.findPairs(ctx, q.Limit)
	if len(pairs) > q.Limit {
		pairs, s.more = pairs[:q.Limit], true
	}
	if !q.DryRun {
		s.close(ctx, pairs, q.Mode)
	}
	topo := f.tables.Topology()
	out := client.Duplicates{
		Pairs: make([]client.Duplicate, len(pairs)), DryRun: q.DryRun, More: s.more, Coverage: rpc.Coverage(slices.Sorted(maps.Keys(s.missing))),
	}
	for i, p := range pairs {
		out.Pairs[i] = client.Duplicate{Newer: p.newer.json(topo, p.newer.id), Older: p.older.json(topo, p.older.id), Closed: p.closed}
		if p.closed {
			out.Closed++
		}
	}
	return out
}

// search is one search for duplicates.
type search struct {
	gateways   *rpc.Gateways
	maxDigests int
	salt       []byte
	missing    map[fsm.GatewayID]bool // did not answer, or not to the end
	compared   map[uint64]bool        // hashes of earlier rounds

	mu   sync.Mutex // held while a page is taken
	more bool       // something was left out
}

// findPairs searches in rounds, because devices of different tenants are candidates too and must not use up the limit.
func (s *search) findPairs(ctx context.Context, limit int) (pairs []pair) {
	s.compared = map[uint64]bool{}
	for wanted := min(limit, maxPage); ; wanted = maxPage {
		hashes := s.candidates(ctx, wanted)
		unseen := s.more
		s.more = false
		pairs = append(pairs, planDuplicates(s.gateways.Tables.Topology(), s.exact(ctx, hashes))...)
		if s.more || !unseen || len(hashes) == 0 || len(pairs) >= limit {
			s.more = s.more || unseen
			return pairs
		}
		for _, h := range hashes {
			s.compared[h] = true
		}
	}
}

// errFull stops the reading of a gateway's answers before their end.
var errFull = errors.New("no room for more")

// scan asks every gateway for all its pages and calls take for each page, one at a time. An error of take stops the reading of that gateway.
func (s *search) scan(ctx context.Context, r listRequest, take func(fsm.GatewayID, listReply) error) {
	missing := rpc.Each(ctx, s.gateways.Roster(), func(ctx context.Context, id fsm.GatewayID) error {
		r := r
		for {
			reply, err := listCall.Ask(ctx, s.gateways, id, r)
			if err != nil {
				return err
			}
			if reply.Next != 0 && (reply.Next <= r.After || r.Epoch != 0 && reply.Epoch != r.Epoch) {
				return fsm.NewError(fsm.CodeUnknown, "", "the gateway restarted or repeats a page")
			}
			s.mu.Lock()
			err = take(id, reply)
			s.mu.Unlock()
			if err != nil || reply.Next == 0 {
				return nil
			}
			r.Epoch, r.After = reply.Epoch, reply.Next
		}
	})
	s.miss(missing)
}

func (s *search) miss(missing []fsm.GatewayID) {
	for _, id := range missing {
		s.missing[id] = true
	}
}

// candidates returns up to limit hashes that are at more than one node. If the digests do not fit in memory, it starts again with twice as
// many parts, one after the other.
func (s *search) candidates(ctx context.Context, limit int) []uint64 {
	for parts := uint64(1); parts <= maxParts && ctx.Err() == nil; parts *= 2 {
		hashes := map[uint64]bool{}
		fits := true
		s.more = false
		part := uint64(0)
		for ; part < parts && fits && len(hashes) < limit; part++ {
			fits = s.candidatesOf(ctx, parts, part, limit, hashes)
		}
		if fits {
			s.more = s.more || part < parts
			return slices.Sorted(maps.Keys(hashes))
		}
	}
	s.more = true
	return nil
}

// candidatesOf adds the candidates of one part to hashes. fits is false if the digests of the part do not fit in memory.
func (s *search) candidatesOf(ctx context.Context, parts, part uint64, limit int, hashes map[uint64]bool) (fits bool) {
	first := map[uint64]uint32{} // hash → place
	fits = true
	s.scan(ctx, listRequest{Salt: s.salt, Parts: parts, Part: part, Nodes: true}, func(_ fsm.GatewayID, r listReply) error {
		for b := r.Digests; len(b) >= digestBytes; b = b[digestBytes:] {
			hash, place := binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:])
			switch have, seen := first[hash]; {
			case s.compared[hash]:
			case !seen && len(first) >= s.maxDigests:
				fits = false
				return errFull
			case !seen:
				first[hash] = place
			case have != place && len(hashes) < limit:
				hashes[hash] = true
			case have != place && !hashes[hash]:
				s.more = true
				return errFull
			}
		}
		return nil
	})
	return fits
}

// exact returns the sessions that have one of the hashes.
func (s *search) exact(ctx context.Context, hashes []uint64) []found {
	if len(hashes) == 0 {
		return nil
	}
	var out []found
	size := 0
	s.scan(ctx, listRequest{Salt: s.salt, Hashes: hashes}, func(id fsm.GatewayID, r listReply) error {
		for _, one := range r.Sessions {
			if size += one.size(); size > maxExactBytes {
				s.more = true
				return errFull
			}
			out = append(out, found{sessionID{id, r.Epoch, one.ID}, one})
		}
		return nil
	})
	return out
}

// close closes the older session of each pair and marks the pairs for which that worked.
func (s *search) close(ctx context.Context, pairs []pair, mode fsm.CloseMode) {
	orders := map[fsm.GatewayID][]*pair{}
	for i := range pairs {
		gateway := pairs[i].older.id.gateway
		orders[gateway] = append(orders[gateway], &pairs[i])
	}
	s.miss(rpc.Each(ctx, slices.Sorted(maps.Keys(orders)), func(ctx context.Context, gateway fsm.GatewayID) error {
		byEpoch := map[uint32][]uint64{} // one, unless the gateway restarted during the search
		for _, p := range orders[gateway] {
			byEpoch[p.older.id.epoch] = append(byEpoch[p.older.id.epoch], p.older.id.number)
		}
		for epoch, all := range byEpoch {
			for ids := range slices.Chunk(all, maxPage) {
				r, err := closeCall.Ask(ctx, s.gateways, gateway, closeRequest{Epoch: epoch, IDs: ids, Mode: mode, Duplicate: true})
				if err != nil {
					return err
				}
				slices.Sort(r.IDs)
				for _, p := range orders[gateway] {
					_, closed := slices.BinarySearch(r.IDs, p.older.id.number)
					p.closed = p.closed || p.older.id.epoch == epoch && closed
				}
			}
		}
		return nil
	}))
}
