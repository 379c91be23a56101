package connlog

import (
	"net/netip"
	"time"
	"unsafe"
)

// record is an Entry as the log keeps it, in half of the memory.
type record struct {
	*kind
	text, key, clientID, username string
	source                        netip.Addr
	tries                         *[]Try  // nil: none
	marks                         *[]mark // of a repeated refusal; nil: none
	first, last, begun            int64   // first and last are Unix times in nanoseconds
	count                         uint32
	port                          uint16
	inherited                     uint16 // the part of count that Log.AddInherited has added
}

// kind is what many entries have in common. They share it.
type kind struct {
	event                                             Event
	reason, detail, listener, protocol, cluster, node string
}

// maxKinds bounds what the log knows to be shared. Clusters and nodes come and go.
const maxKinds = 1 << 14

func (s *store) kindOf(e *Entry) *kind {
	k := kind{event: e.Event, reason: e.Reason, detail: e.Detail, listener: e.Listener, protocol: e.Protocol, cluster: e.Cluster, node: e.Node}
	known := s.kinds[k]
	if known == nil {
		if len(s.kinds) == maxKinds {
			clear(s.kinds) // records keep theirs
		}
		kept := k // k itself stays on the stack
		known = &kept
		s.kinds[k] = known
	}
	return known
}

func newRecord(e *Entry, k *kind) record {
	r := record{
		kind: k, text: e.Text, key: e.Key, clientID: e.ClientID, username: e.Username, source: e.Source.Addr(), port: e.Source.Port(),
		first: e.First.UnixNano(), last: e.Last.UnixNano(), begun: e.Begun, count: e.Count,
	}
	if len(e.Tries) > 0 {
		tries := e.Tries
		r.tries = &tries
	}
	return r
}

func (r *record) entry() Entry {
	e := Entry{
		Event: r.event, Count: r.count, First: time.Unix(0, r.first), Last: time.Unix(0, r.last), Reason: r.reason, Text: r.text, Key: r.key, ClientID: r.clientID,
		Username: r.username, Source: netip.AddrPortFrom(r.source, r.port), Listener: r.listener, Protocol: r.protocol, Cluster: r.cluster, Node: r.node, Begun: r.begun,
		Detail: r.detail,
	}
	if r.tries != nil {
		e.Tries = *r.tries
	}
	return e
}

// alike reports whether an entry of this kind can be one with the record, with a higher count.
func (r *record) alike(e *Entry, k *kind) bool {
	return (r.kind == k || *r.kind == *k) && r.source == e.Source.Addr() && r.clientID == e.ClientID && r.username == e.Username &&
		(e.Detail == "" || r.text == e.Text) // the text names a move or a change
}

// size is about how much memory the record uses. Most texts belong to others.
func (r *record) size() int {
	n := int(unsafe.Sizeof(*r)) + len(r.key) + len(r.username) + len(r.text)
	if r.clientID != r.key {
		n += len(r.clientID)
	}
	if r.marks != nil {
		n += int(unsafe.Sizeof(*r.marks)) + cap(*r.marks)*int(unsafe.Sizeof(mark{}))
	}
	if r.tries != nil {
		n += int(unsafe.Sizeof(*r.tries))
		for _, t := range *r.tries {
			n += int(unsafe.Sizeof(t)) + len(t.Text)
		}
	}
	return n
}
