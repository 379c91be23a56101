package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

func copyOf(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "raft")
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

func newestSnapshotDir(t *testing.T, dir string) string {
	t.Helper()
	s := Snapshots{dir: filepath.Join(dir, dirSnapshots)}
	ids, err := s.ids()
	if err != nil || len(ids) == 0 {
		t.Fatalf("snapshots %v, %v", ids, err)
	}
	return filepath.Join(s.dir, ids[0])
}

// readAll opens the files as a start does and reads everything that Raft could read.
func readAll(dir string) (entries []raft.Log, stable []string, snapshots []string, damage string, err error) {
	s, err := Open(dir, Options{})
	if err != nil {
		return nil, nil, nil, "", err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	list, err := s.Snapshots.List()
	if err != nil {
		return nil, nil, nil, "", err
	}
	from := uint64(0)
	for i, m := range list {
		meta, r, e := s.Snapshots.Open(m.ID)
		if e != nil {
			continue // an older one, which nobody needs
		}
		b, e := io.ReadAll(r)
		r.Close()
		if e == nil {
			snapshots = append(snapshots, fmt.Sprintf("%d %d %v %d %x", meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, b))
		}
		if i == 0 {
			from = m.Index
		}
	}
	for _, key := range []string{keyTerm, keyVoteTerm, keyCandidate} {
		v, e := s.Log.Get([]byte(key))
		stable = append(stable, fmt.Sprintf("%s %x %v", key, v, e))
	}
	last, err := s.Log.LastIndex()
	first, err2 := s.Log.FirstIndex()
	err = errors.Join(err, err2)
	for i := first; err == nil && i <= last; i++ {
		var l raft.Log
		err = s.Log.GetLog(i, &l)
		if i <= from { // not needed here, but by a gateway that is behind
			continue
		}
		entries = append(entries, raft.Log{Index: l.Index, Term: l.Term, Type: l.Type, Data: l.Data})
	}
	return entries, stable, snapshots, s.Damage, err
}

// Every byte of the log's file that is in use, of the newest snapshot and of its description is flipped in turn, and the files are cut short:
// the start is refused, or what is read is what was written.
func TestDamagedFiles(t *testing.T) {
	written := writeData(t, 1000)
	entries, stable, snapshots, damage, err := readAll(written)
	if err != nil || damage != "" || len(entries) < 10 || len(snapshots) != 2 {
		t.Fatalf("undamaged: %d entries, %d snapshots, %q, %v", len(entries), len(snapshots), damage, err)
	}
	newest := newestSnapshotDir(t, written)
	id := filepath.Base(newest)
	refusals, unseen, replaced := map[string]int{}, map[string]int{}, map[string]int{}
	try := func(name string, change func([]byte) []byte) {
		t.Helper()
		dir := copyOf(t, written)
		defer os.RemoveAll(dir)
		path := filepath.Join(dir, name)
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, change(b), 0o600); err != nil {
			t.Fatal(err)
		}
		e, s, snaps, damage, err := readAll(dir)
		if err != nil {
			opened := strings.HasPrefix(err.Error(), "read entry") // an entry from before the snapshot, which a start does not read
			if !errors.Is(err, ErrDamaged) && !errors.Is(err, raft.ErrLogNotFound) || !opened && !strings.Contains(err.Error(), advice) {
				t.Errorf("%s: refused without advice: %v", name, err)
			}
			refusals[name]++
			return
		}
		if !slices.Equal(s, stable) {
			t.Errorf("%s: term or vote read as %v, written %v", name, s, stable)
		}
		if damage != "" {
			replaced[name]++
			if !endsWith(e, entries) || len(snaps) != 1 || snaps[0] != snapshots[1] {
				t.Errorf("%s: replaced by something that was not written", name)
			}
			return
		}
		unseen[name]++
		if !equalEntries(e, entries) || len(snaps) == 0 || snaps[0] != snapshots[0] {
			t.Errorf("%s: something is read that was not written", name)
		}
	}
	flip := func(at int, bit uint) func([]byte) []byte {
		return func(b []byte) []byte {
			b[at] ^= 1 << bit
			return b
		}
	}
	db := filepath.Join(written, "raft.db")
	places := usedBytes(t, db)
	rng := rand.New(rand.NewPCG(1, 2))
	const flips = 500
	for range flips {
		try("raft.db", flip(places[rng.IntN(len(places))], uint(rng.IntN(8))))
	}
	for i := range 2 { // the meta pages whole: bbolt takes the older one for the newer
		for at := range boltHeader + boltMetaSize {
			if at >= 10 && at < 16 {
				continue // counts that a meta page does not have
			}
			try("raft.db", flip(i*os.Getpagesize()+at, 3))
		}
	}
	// What makes no difference is when an entry was appended, names of fields that are empty, the sequence of a bucket, and the like.
	if n := unseen["raft.db"]; n > refusals["raft.db"]/2 {
		t.Errorf("raft.db: %d refused, %d made no difference", refusals["raft.db"], n)
	}
	for _, name := range []string{fileMeta, "state.bin"} {
		name := filepath.Join("snapshots", id, name)
		info, err := os.Stat(filepath.Join(written, name))
		if err != nil {
			t.Fatal(err)
		}
		for range 60 {
			try(name, flip(rng.IntN(int(info.Size())), uint(rng.IntN(8))))
		}
		try(name, func(b []byte) []byte { return b[:len(b)/2] })
		try(name, func(b []byte) []byte { return nil })
		if replaced[name] != 62 {
			t.Errorf("%s: replaced %d of 62 times, refused %d", name, replaced[name], refusals[name])
		}
	}
	before := refusals["raft.db"]
	for _, keep := range []int{0, 1, 100, 4096, 9000, 16 << 10, len(places) / 2} {
		try("raft.db", func(b []byte) []byte { return b[:keep] })
	}
	if n := refusals["raft.db"] - before; n != 7 {
		t.Errorf("a short raft.db was refused %d of 7 times", n)
	}
}

func equalEntries(a, b []raft.Log) bool {
	return slices.EqualFunc(a, b, func(x, y raft.Log) bool {
		return x.Index == y.Index && x.Term == y.Term && x.Type == y.Type && string(x.Data) == string(y.Data)
	})
}

func endsWith(a, b []raft.Log) bool { return len(a) > len(b) && equalEntries(a[len(a)-len(b):], b) }

// usedBytes returns the places in a bbolt file that mean something: headers, elements, keys and values of the pages that can be reached.
func usedBytes(t *testing.T, path string) []int {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, PreLoadFreelist: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var out []int
	span := func(at, n int) {
		for i := range n {
			out = append(out, at+i)
		}
	}
	size := db.Info().PageSize
	err = db.View(func(tx *bbolt.Tx) error {
		for id := 2; ; id++ {
			p, err := tx.Page(id)
			if err != nil || p == nil {
				return err
			}
			if p.Type == "free" {
				continue
			}
			span(id*size, boltHeader+p.Count*boltElement)
			for i := range p.Count {
				at := id*size + boltHeader + i*boltElement
				n := func(field int) int { return int(binary.NativeEndian.Uint32(file[at+4*field:])) }
				if p.Type == "leaf" {
					span(at+n(1), n(2)+n(3))
				} else {
					span(at+n(0), n(1))
				}
			}
			id += p.OverflowCount
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// refusesToOpen expects that the data is damaged, for a reason that contains why.
func refusesToOpen(t *testing.T, dir, why string) {
	t.Helper()
	s, err := Open(dir, Options{})
	if err == nil {
		t.Error(s.Close())
		t.Fatal("opened")
	}
	if !strings.Contains(err.Error(), why) || !strings.Contains(err.Error(), advice) {
		t.Errorf("refused with %v; want %q and the advice", err, why)
	}
}

// Nothing is made up when the log does not reach back to the older snapshot.
func TestDamagedSnapshotWithoutLog(t *testing.T) {
	dir := writeData(t, 1)
	newest := newestSnapshotDir(t, dir)
	if err := os.Truncate(filepath.Join(newest, fileState), 20); err != nil {
		t.Fatal(err)
	}
	refusesToOpen(t, dir, "does not reach back")
	if _, err := os.Stat(newest); err != nil {
		t.Errorf("a refused start changed something: %v", err)
	}
}

func TestForbiddenSnapshotIsNotDamaged(t *testing.T) {
	s, err := Open(writeData(t, 1000), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	v, err := s.verify(func(string) (raft.SnapshotMeta, error) { return raft.SnapshotMeta{}, os.ErrPermission }, "restore")
	if len(v.damaged) > 0 || !errors.Is(err, os.ErrPermission) || !strings.HasSuffix(err.Error(), "the gateway's user") {
		t.Errorf("damaged %v, error %v", v.damaged, err)
	}
}

// Entries from before a leader's snapshot was installed need not be what the cluster agreed on.
func TestDamagedSnapshotOverForeignLog(t *testing.T) {
	dir := writeData(t, 1000)
	newest := newestSnapshotDir(t, dir)
	_, index, _ := parseSnapshotID(filepath.Base(newest))
	s, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var e raft.Log
	if err := s.Log.GetLog(index, &e); err != nil {
		t.Fatal(err)
	}
	e.Term++ // of another leader
	if err := errors.Join(s.Log.StoreLog(&e), s.Close(), os.Truncate(filepath.Join(newest, fileState), 20)); err != nil {
		t.Fatal(err)
	}
	refusesToOpen(t, dir, "is not the one")
}

// Data from before there were checksums stays readable.
func TestDataWithoutChecksums(t *testing.T) {
	dir := writeData(t, 1000)
	entries, stable, snapshots, _, err := readAll(dir)
	if err != nil {
		t.Fatal(err)
	}
	old, err := raftboltdb.NewBoltStore(filepath.Join(dir, fileLog))
	if err != nil {
		t.Fatal(err)
	}
	l := &Log{bolt: old, monitor: newStore(dir, Options{}).monitor}
	first, _ := old.FirstIndex()
	last, _ := old.LastIndex()
	for i := first; i <= last; i++ {
		var e raft.Log
		if err := errors.Join(l.GetLog(i, &e), old.StoreLog(&e)); err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range []string{keyTerm, keyVoteTerm, keyCandidate} {
		v, err := l.Get([]byte(key))
		if err := errors.Join(err, old.Set([]byte(key), v)); err != nil {
			t.Fatal(err)
		}
		if again, err := l.Get([]byte(key)); err != nil || string(again) != string(v) {
			t.Errorf("%s is %q without a checksum, was %q (%v)", key, again, v, err)
		}
	}
	sums, err := filepath.Glob(filepath.Join(dir, dirSnapshots, "*.sum"))
	if err != nil || len(sums) != 2 {
		t.Fatalf("%v, %v", sums, err)
	}
	for _, path := range append(sums, filepath.Join(dir, fileChecksums)) {
		err = errors.Join(err, os.Remove(path))
	}
	if err := errors.Join(err, old.Close()); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first time term and vote get their checksums
		e, s, snaps, damage, err := readAll(dir)
		if err != nil || damage != "" || !equalEntries(e, entries) || !slices.Equal(s, stable) || !slices.Equal(snaps, snapshots) {
			t.Errorf("%d entries, %v, %d snapshots, %q, %v", len(e), s, len(snaps), damage, err)
		}
	}
}

// A log that a crash left unfinished is deleted only where nothing says that it was in use.
func TestUnreadableLogIsDiscarded(t *testing.T) {
	dir := t.TempDir()
	used := filepath.Join(t.TempDir(), "cluster-id")
	for _, path := range []string{filepath.Join(dir, fileLog), used} {
		if err := os.WriteFile(path, make([]byte, 5000), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	refusesToOpen(t, dir, "damaged")
	if s, err := Open(dir, Options{DiscardUnless: []string{used + "-not", used}}); !errors.Is(err, ErrDamaged) {
		t.Errorf("%v, %v", s, err)
	}
	s, err := Open(dir, Options{DiscardUnless: []string{used + "-not"}})
	if err != nil {
		t.Fatal(err)
	}
	if has, err := s.HasData(); has || err != nil {
		t.Errorf("data in a new log: %t, %v", has, err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
