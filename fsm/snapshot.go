package fsm

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"unicode/utf8"
	"unsafe"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"
)

// A snapshot is eight bytes of magic with the format's number, then a zstd stream (RFC 8878, with its own checksum) of parts and
// rows. A part is a length of four bytes, big endian, and as much CBOR: the header, the head of the topology, each cluster, each
// gateway, each subscription set. A row is a device record: key length as uvarint, fixed fields, a byte of pace where the flags hold an enforce, two bytes of seen where they
// say so, a mark of a move where they say so, tenants where the key length has withTenants, sessions where it has withSessions, key. A zero ends the rows. The history of changes follows, one part for each, if there is one, and then the moves in the same way; nothing follows that. The header carries the checksum that the restored tables must come to.
var snapshotMagic = [8]byte{'T', 'R', 'N', 'S', 'N', 'A', 'P', snapshotFormat}

// withTenants is a bit in the key length of a row, whose flags are all taken. It is above MaxKeyBytes.
const withTenants = 1 << 9

// withSessions is the next bit.
const withSessions = withTenants << 1

// withBlockEnd says that four bytes with the end of a block follow seen.
const withBlockEnd = withSessions << 1

// The formats that are read.
const (
	snapshotFormat = 3
	// snapshotUndated is the same without a seen in any row. It was written until the cluster had its first feature level.
	snapshotUndated = 2
)

func checkFormat(format byte) error {
	if format != snapshotFormat && format != snapshotUndated {
		return NewError(CodeUnsupported, "", "snapshot format %d is not known to this gateway", format)
	}
	return nil
}

// Bounds of a snapshot that is being read. The largest part is a cluster with 200 nodes, all of whose texts are at their own bounds.
const (
	maxSnapshotPart   = 1 << 20
	maxSnapshotWindow = 16 << 20 // of zstd; this version writes 4 MiB
)

type snapshotHeader struct {
	Index   uint64   `cbor:"1,keyasint"`
	Sum     uint64   `cbor:"2,keyasint"`
	Devices int      `cbor:"3,keyasint"`
	Changes int      `cbor:"4,keyasint,omitempty"` // of the history
	Moves   int      `cbor:"5,keyasint,omitempty"`
	Sets    setsHead `cbor:"7,keyasint,omitzero"`
}

// SnapshotInfo describes a snapshot without restoring it.
type SnapshotInfo struct {
	ClusterID string
	Checksum  Checksum
	Devices   int
	Clusters  int
	Features  Features       // in force
	ByCluster []ClusterCount // sorted by name
}

// pinned is the state of the tables at one index, shared with the live tables copy-on-write.
type pinned struct {
	index   uint64
	topo    *Topology
	devices *deviceTable
	changes changeLog
	moves   moveLog
	release func()
}

// sum is the checksum of these tables.
func (p *pinned) sum() uint64 {
	return p.devices.sum + p.devices.sessions.sum + topologySum(p.topo) + p.changes.sum + p.moves.sum
}

// Snapshot implements raft.FSM. It copies a few pointers; the rows stay shared until the live tables change them.
func (t *Tables) Snapshot() (raft.FSMSnapshot, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.halted != nil {
		return nil, t.halted
	}
	of := t.devices
	devices, gen := of.pin()
	return &pinned{index: t.index, topo: t.topo.Load(), devices: devices, changes: t.changes, moves: t.moves, release: sync.OnceFunc(func() { of.unpin(gen) })}, nil
}

// Persist implements raft.FSMSnapshot.
func (p *pinned) Persist(sink raft.SnapshotSink) error {
	if err := p.write(sink); err != nil {
		return errors.Join(fmt.Errorf("write snapshot: %w", err), sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot. The live tables change in place again what this snapshot alone shared with them.
func (p *pinned) Release() { p.release() }

func (p *pinned) write(w io.Writer) error {
	if _, err := w.Write(snapshotMagic[:]); err != nil {
		return err
	}
	z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return err
	}
	b := bufio.NewWriterSize(z, 64<<10)
	h := snapshotHeader{Index: p.index, Sum: p.sum(), Devices: p.devices.len(), Changes: len(p.changes.entries), Moves: len(p.moves.moves)}
	h.Sets = p.devices.sessions.head()
	if err := writePart(b, h); err != nil {
		return err
	}
	if err := p.topo.parts(func(v any) error { return writePart(b, v) }); err != nil {
		return err
	}
	if err := p.devices.sessions.writeSets(b); err != nil {
		return err
	}
	if err := p.writeRows(b); err != nil {
		return err
	}
	if err := b.WriteByte(0); err != nil {
		return err
	}
	for _, e := range p.changes.entries {
		if err := writeBody(b, e.body, maxSnapshotPart); err != nil {
			return err
		}
	}
	for _, m := range p.moves.moves {
		if err := writePart(b, m); err != nil {
			return err
		}
	}
	if err := b.Flush(); err != nil {
		return err
	}
	return z.Close()
}

// writeRows writes the rows in the order of a listing, so that the same tables make the same file.
func (p *pinned) writeRows(b *bufio.Writer) error {
	buf := make([]byte, 0, binary.MaxVarintLen32+rowBytes+rowMore+MaxKeyBytes)
	for s := (scan{table: p.devices}); s.load(); {
		s.sort(nil)
		for _, it := range s.items {
			record := s.page.record(it.at)
			r, _ := recordRow(record)
			key := recordKey(record)
			head := uint64(len(key))
			if r.hasTenants() {
				head |= withTenants
			}
			if r.sessions != "" {
				head |= withSessions
			}
			if r.blockedUntil != 0 {
				head |= withBlockEnd
			}
			buf = append(r.append(binary.AppendUvarint(buf[:0], head)), key...)
			if _, err := b.Write(buf); err != nil {
				return err
			}
		}
	}
	return nil
}

func writePart(w *bufio.Writer, v any) error {
	body, err := encMode.Marshal(v)
	if err != nil {
		return err
	}
	return writeBody(w, body, limitPart(v))
}

// limitPart returns how long the encoding of a part may be.
func limitPart(v any) uint32 {
	switch v.(type) {
	case *Application:
		return maxHubBytes
	case *SharedTopic:
		return maxSnapshotPart + MaxSharedWritesBytes
	}
	return maxSnapshotPart
}

func writeBody(w *bufio.Writer, body []byte, limit uint32) error {
	if len(body) > int(limit) {
		return fmt.Errorf("part of %d bytes exceeds %d", len(body), limit) // rather than what nobody could read
	}
	if _, err := w.Write(binary.BigEndian.AppendUint32(nil, uint32(len(body)))); err != nil {
		return err
	}
	_, err := w.Write(body)
	return err
}

// Restore implements raft.FSM. It builds new tables aside, checks them against the snapshot's checksum and swaps them in at once:
// readers see the old tables or the new ones. On error the old ones stay.
func (t *Tables) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	p, err := readSnapshot(rc, t.knows)
	if err != nil {
		return err
	}
	t.install(p)
	return nil
}

func (t *Tables) install(p *pinned) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setDevices(p.devices)
	t.index, t.changes, t.moves, t.halted = p.index, p.changes, p.moves, nil
	t.topo.Store(p.topo)
	t.noteCloseOrder(p.index)
	t.publish()
}

// InspectSnapshot reads a whole snapshot, verifies it and says what is in it.
func InspectSnapshot(r io.Reader) (SnapshotInfo, error) {
	p, err := readSnapshot(r, LatestFeatures)
	if err != nil {
		return SnapshotInfo{}, err
	}
	return p.info(), nil
}

// readSnapshot reads a whole snapshot of a feature level that is known.
func readSnapshot(r io.Reader, knows Features) (*pinned, error) { return decodeSnapshot(r, knows, nil) }

// decodeSnapshot is readSnapshot. With a counter it checks the device records and drops them.
func decodeSnapshot(r io.Reader, knows Features, counter *rowCounter) (*pinned, error) {
	var magic [8]byte
	if _, err := io.ReadFull(r, magic[:]); err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	if !bytes.Equal(magic[:7], snapshotMagic[:7]) {
		return nil, NewError(CodeInvalid, "", "not a snapshot of Turnout")
	}
	if err := checkFormat(magic[7]); err != nil {
		return nil, err
	}
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxSnapshotWindow), zstd.WithDecoderLowmem(true))
	if err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}
	defer z.Close()
	b := bufio.NewReaderSize(z, 64<<10)
	var h snapshotHeader
	if err := readPart(b, &h); err != nil {
		return nil, fmt.Errorf("read snapshot header: %w", err)
	}
	topo, err := readTopology(func(v any) error { return readPart(b, v) })
	if err != nil {
		return nil, fmt.Errorf("read snapshot topology: %w", err)
	}
	if topo.Features > knows {
		return nil, NewError(CodeUnsupported, "", "snapshot of feature level %d, and the level here is %d: upgrade every gateway first", topo.Features, knows)
	}
	if topo.Index > h.Index {
		return nil, NewError(CodeInvalid, "", "snapshot holds a topology later than itself")
	}
	p := &pinned{index: h.Index, topo: topo, devices: newDeviceTable(hashKeyOf(topo.Settings.Secret))}
	if err := p.devices.sessions.readSets(b, h.Sets); err != nil {
		return nil, fmt.Errorf("read snapshot subscriptions: %w", err)
	}
	if err := p.readRows(b, h.Devices, counter); err != nil {
		return nil, fmt.Errorf("read snapshot rows: %w", err)
	}
	if err := p.readChanges(b, h.Changes); err != nil {
		return nil, fmt.Errorf("read snapshot history: %w", err)
	}
	if err := p.readMoves(b, h.Moves); err != nil {
		return nil, fmt.Errorf("read snapshot moves: %w", err)
	}
	// To the very end: only there the stream's own checksum is compared.
	if _, err := b.ReadByte(); err != io.EOF {
		return nil, errors.Join(NewError(CodeInvalid, "", "snapshot does not end where it should"), err)
	}
	if n := p.devices.len(); n != h.Devices {
		return nil, NewError(CodeInvalid, "", "snapshot holds %d devices, its header says %d", n, h.Devices)
	}
	if p.sum() != h.Sum {
		return nil, NewError(CodeInvalid, "", "snapshot does not come to the checksum in its header")
	}
	return p, nil
}

// readRows reads rows up to their end, most of them at most.
func (p *pinned) readRows(b *bufio.Reader, most int, counter *rowCounter) error {
	var fixed [rowBytes]byte
	var key [MaxKeyBytes]byte
	for {
		n, err := binary.ReadUvarint(b)
		if err != nil {
			return err
		}
		if n == 0 {
			return nil
		}
		hasTenants, hasSessions, hasBlockEnd := n&withTenants != 0, n&withSessions != 0, n&withBlockEnd != 0
		if n &^= withTenants | withSessions | withBlockEnd; n == 0 || n > MaxKeyBytes {
			return NewError(CodeInvalid, "", "device key of %d bytes", n)
		}
		if p.devices.len() >= most {
			return NewError(CodeInvalid, "", "snapshot holds more devices than the %d of its header", most)
		}
		if _, err := io.ReadFull(b, fixed[:]); err != nil {
			return err
		}
		r := rowFrom(&fixed)
		if r.enforce() != CloseNextConnect {
			pace, err := b.ReadByte()
			if err != nil {
				return err
			}
			r.pace = Pace(pace)
		}
		if r.flags&flagSeen != 0 {
			var seen [2]byte
			if _, err := io.ReadFull(b, seen[:]); err != nil {
				return err
			}
			r.seen = Day(binary.BigEndian.Uint16(seen[:]))
		}
		if hasBlockEnd {
			var end [4]byte
			if _, err := io.ReadFull(b, end[:]); err != nil {
				return err
			}
			r.blockedUntil = UnixTime(binary.BigEndian.Uint32(end[:]))
		}
		if r.flags&flagMoved != 0 {
			var mark [markBytes]byte
			if _, err := io.ReadFull(b, mark[:]); err != nil {
				return err
			}
			r.moved = markFrom(&mark)
			if err := r.readTrail(b); err != nil {
				return err
			}
		}
		if hasTenants {
			tenants, err := b.Peek(tenantsHead)
			if err == nil {
				tenants, err = b.Peek(tenantsSize(tenants))
			}
			if err != nil {
				return err
			}
			_, _ = b.Discard(r.readTenants(tenants)) // these bytes are in the buffer
		}
		if hasSessions {
			if r.sessions, err = readSessionList(b); err != nil {
				return err
			}
		}
		if _, err := io.ReadFull(b, key[:n]); err != nil {
			return err
		}
		if !p.fits(r) || hasSessions && !p.fitsSessions(&r) || !utf8.Valid(key[:n]) {
			return NewError(CodeInvalid, "", "device record that these tables cannot hold")
		}
		if key := DeviceKey(unsafe.String(&key[0], n)); counter == nil {
			p.devices.put(key, r) // which copies it
		} else if !counter.count(p.devices, key, r) {
			return NewError(CodeInvalid, "", "snapshot holds device records out of order")
		}
	}
}

// fits reports whether a row refers to what is there or, as far as nodes go, was there.
func (p *pinned) fits(r row) bool {
	known := r.cluster == 0 || p.topo.byID[r.cluster] != nil
	return known && r.pin <= p.topo.lastNode && r.binding <= p.topo.lastNode && r.version <= p.index && p.topo.fitsTenants(r) &&
		r.moved.fits(&r, p.topo) && r.trail.fits(p.topo) && (r.flags&flagSeen != 0) == (r.seen != 0) && r.origin() <= OriginPlaced && r.pace <= maxPace &&
		(r.blockedUntil == 0 || r.flags&flagBlocked != 0)
}

func readPart(b *bufio.Reader, v any) error {
	body, err := readBody(b, limitPart(v))
	if err != nil {
		return err
	}
	return decMode.Unmarshal(body, v)
}

func readBody(b *bufio.Reader, limit uint32) ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(b, length[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n > limit {
		return nil, NewError(CodeInvalid, "", "part of %d bytes", n)
	}
	// Read as it comes: a lying length must not cost more memory than there are bytes.
	var body bytes.Buffer
	if _, err := io.CopyN(&body, b, int64(n)); err != nil {
		return nil, err
	}
	return body.Bytes(), nil
}
