package fsm

import (
	"bufio"
	"encoding/binary"
	"io"
	"maps"
	"slices"
	"strings"
)

// setsHead announces the subscription sets of a snapshot. They follow the topology, one part each, ordered by id.
type setsHead struct {
	Count int   `cbor:"1,keyasint"`
	Last  setID `cbor:"2,keyasint"`
}

type setPart struct {
	ID  setID  `cbor:"1,keyasint"`
	Set []byte `cbor:"2,keyasint"`
}

func (x *sessionIndex) head() setsHead { return setsHead{len(x.sets), x.last} }

func (x *sessionIndex) writeSets(b *bufio.Writer) error {
	for _, id := range slices.Sorted(maps.Keys(x.sets)) {
		if err := writePart(b, setPart{id, []byte(x.sets[id].set)}); err != nil {
			return err
		}
	}
	return nil
}

func (x *sessionIndex) readSets(b *bufio.Reader, h setsHead) error {
	for range h.Count {
		var part setPart
		if err := readPart(b, &part); err != nil {
			return err
		}
		set := subscriptionSet(part.Set)
		if !set.isWellFormed() || x.ids[set] != 0 || !x.hasRoom(set, reserveFactor) || part.ID <= x.last || part.ID > h.Last {
			return NewError(CodeInvalid, "", "subscription set that these tables cannot hold")
		}
		x.addSet(part.ID, set)
	}
	x.raiseLast(h.Last)
	return nil
}

// isWellFormed reports whether commands can have written a set. Serials take the order of filters with them.
func (s subscriptionSet) isWellFormed() bool {
	canonical, _ := s.change(&SessionChange{})
	if strings.Contains(string(s), serialByte) {
		canonical = s.rewriteFilters(func(filter string) string { return filter })
	}
	return s != "" && canonical == s && len(s) <= MaxSubscriptionBytes && len(s.decode()) <= MaxSubscriptions
}

// readSessionList reads the last field of a row.
func readSessionList(b *bufio.Reader) (sessionList, error) {
	n, err := binary.ReadUvarint(b)
	if err != nil {
		return "", err
	}
	if n == 0 || n > maxSessionListBytes {
		return "", NewError(CodeInvalid, "", "sessions of %d bytes", n)
	}
	list := make([]byte, n)
	_, err = io.ReadFull(b, list)
	return sessionList(list), err
}

// fitsSessions reports whether commands can have written the sessions of a row.
func (p *pinned) fitsSessions(r *row) bool {
	sessions := r.sessions.decode()
	for _, s := range sessions {
		if _, ok := p.devices.sessions.findSet(s.set); !ok || !p.topo.knowsPlace(s.At) {
			return false
		}
		if s.phase == phaseRefused && p.topo.Features < Level7 {
			return false
		}
		for _, l := range s.Left {
			if !p.topo.knowsPlace(l.Place) || !l.Outcome.Valid() {
				return false
			}
		}
	}
	return len(sessions) <= 1+r.others.Len() && encodeSessions(sessions) == r.sessions
}

// knowsPlace reports whether the ids of a place were ever given.
func (t *Topology) knowsPlace(p Place) bool {
	return p.Cluster <= t.lastCluster && p.Node <= t.lastNode
}
