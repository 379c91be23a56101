package fleet

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy"
)

// Limits of one answer about this gateway's sessions.
const (
	maxPage      = rpc.MaxItems // sessions
	maxPageBytes = 512 << 10    // of their texts; a client identifier may have 64 KiB
	maxScan      = 64_000       // sessions that one search by digest looks at
	scanStep     = 1000         // sessions that it copies at a time
	digestBytes  = 12           // of one session: hash and place
)

var listCall = rpc.Method[listRequest, listReply]{Name: "sessions-list"}

// listRequest asks a gateway for a page of its sessions. With Salt it asks for digests instead, and with Salt and Hashes for the sessions
// that have one of these hashes.
type listRequest struct {
	Key     []byte        `cbor:"1,keyasint,omitempty"`
	Cluster fsm.ClusterID `cbor:"2,keyasint,omitempty"`
	Node    fsm.NodeID    `cbor:"3,keyasint,omitempty"`
	Epoch   uint32        `cbor:"4,keyasint,omitempty"` // that After belongs to, 0 for any
	After   uint64        `cbor:"5,keyasint,omitempty"`
	Limit   int           `cbor:"6,keyasint,omitempty"` // 0: maxPage
	Salt    []byte        `cbor:"7,keyasint,omitempty"`
	Parts   uint64        `cbor:"8,keyasint,omitempty"` // only digests whose hash modulo Parts is Part
	Part    uint64        `cbor:"9,keyasint,omitempty"`
	Hashes  []uint64      `cbor:"10,keyasint,omitempty"`
	Nodes   bool          `cbor:"11,keyasint,omitempty"` // digests tell nodes apart, not only clusters; some releases ignore it
}

type listReply struct {
	Epoch    uint32    `cbor:"1,keyasint"`
	Sessions []session `cbor:"2,keyasint,omitempty"`
	Digests  []byte    `cbor:"3,keyasint,omitempty"` // digestBytes each: hash and place, big-endian
	Next     uint64    `cbor:"4,keyasint,omitempty"` // After of the next page, 0 on the last one
}

// answerList lists sessions of this gateway. The number of sessions that it looks at is limited, so a page may be short and still have a Next.
func (f *Fleet) answerList(ctx context.Context, r listRequest) (listReply, error) {
	after := r.After
	if r.Epoch != 0 && r.Epoch != f.epoch {
		after = 0 // this gateway has restarted, so all its sessions are new
	}
	if len(r.Salt) > 0 {
		return f.scan(ctx, r, after)
	}
	limit := maxPage
	if r.Limit > 0 {
		limit = min(limit, r.Limit)
	}
	page, next := f.entrance.ListSessions(proxy.SessionFilter{Key: fsm.DeviceKey(r.Key), Cluster: r.Cluster, Node: r.Node}, after, limit)
	out := listReply{Epoch: f.epoch, Next: next}
	size := 0
	for i := range page {
		s := newSession(&page[i])
		if size += s.size(); size > maxPageBytes && i > 0 {
			out.Next = page[i-1].ID
			break
		}
		out.Sessions = append(out.Sessions, s)
	}
	return out, nil
}

// scan looks at up to maxScan sessions and returns their digests, or the sessions that have one of the hashes.
func (f *Fleet) scan(ctx context.Context, r listRequest, after uint64) (listReply, error) {
	out := listReply{Epoch: f.epoch}
	wanted := make(map[uint64]bool, len(r.Hashes))
	for _, h := range r.Hashes {
		wanted[h] = true
	}
	size := 0
	for range maxScan / scanStep {
		if err := ctx.Err(); err != nil {
			return out, fmt.Errorf("scan connections: %w", err)
		}
		page, next := f.entrance.ListSessions(proxy.SessionFilter{}, after, scanStep)
		for i := range page {
			h, ok := digest(r.Salt, string(page[i].Key), page[i].ClientID)
			if !ok || len(wanted) > 0 && !wanted[h] {
				continue
			}
			if len(wanted) == 0 {
				if r.Parts < 2 || h%r.Parts == r.Part {
					out.Digests = binary.BigEndian.AppendUint64(out.Digests, h)
					out.Digests = binary.BigEndian.AppendUint32(out.Digests, placeOf(&page[i], r.Nodes))
				}
				continue
			}
			s := newSession(&page[i])
			if len(out.Sessions) == maxPage || size+s.size() > maxPageBytes && size > 0 {
				out.Next = s.ID - 1
				return out, nil
			}
			out.Sessions = append(out.Sessions, s)
			size += s.size()
		}
		after, out.Next = next, next
		if next == 0 {
			break
		}
	}
	return out, nil
}

// placeOf returns a number for the cluster of a session, or with nodes for its cluster and node. Two nodes of one cluster never have the same.
func placeOf(s *proxy.SessionInfo, nodes bool) uint32 {
	if nodes {
		return uint32(s.Cluster)<<20 + uint32(s.Node)
	}
	return uint32(s.Cluster)
}

// digest returns 8 bytes of a SHA-256 of key and client identifier. Every search has a new salt, so nobody can prepare devices with the same
// digest. A session that lacks one of the two is no duplicate.
func digest(salt []byte, key, clientID string) (uint64, bool) {
	if key == "" || clientID == "" {
		return 0, false
	}
	b := make([]byte, 0, 512)
	b = append(b, salt...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(key)))
	b = append(append(b, key...), clientID...)
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:]), true
}
