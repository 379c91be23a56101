package peer

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/liblog"
	"github.com/turnout-mqtt/turnout/node/peer/raftstore"
)

// levelIs waits until a feature level is in force on all of some gateways.
func levelIs(t *testing.T, want fsm.Features, gs ...*gateway) {
	t.Helper()
	for _, g := range gs {
		eventually(t, "feature level", func() error {
			if f := g.tables.Topology().Features; f != want {
				return fmt.Errorf("%d on %s", f, g.opts.Name)
			}
			return nil
		})
	}
}

// lead makes a gateway the leader.
func lead(t *testing.T, g *gateway, all ...*gateway) {
	t.Helper()
	eventually(t, "the wanted leader", func() error {
		if g.IsLeader() && g.statusReply().Complete {
			return nil
		}
		for _, other := range all {
			if other != g && other.IsLeader() {
				return errors.Join(errors.New("another one leads"), other.raft.Load().LeadershipTransferToServer(raft.ServerID(g.ID()), g.self().ServerAddress()).Error())
			}
		}
		return errors.New("nobody leads")
	})
}

// nextLevel is the feature level of the next release, to which later belongs.
const nextLevel = fsm.LatestFeatures + 1

func later() fsm.Command { return &fsm.AdvanceDay{} }

// ofRelease makes a gateway one of this release or the next.
func (g *gateway) ofRelease(name string, knows fsm.Features) {
	g.opts.Release, g.knows = name, knows
	g.before = func(p *Peer) {
		p.proposer.levelOf = func(c fsm.Command) fsm.Features {
			if c.Kind() == later().Kind() {
				return nextLevel
			}
			return fsm.FeaturesOf(c)
		}
	}
}

// TestMixedReleases has one gateway of three that does not know the latest level, under a leader of either release, and upgrades it at last.
func TestMixedReleases(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.adjust = patient
	for i := range 3 {
		g := f.prepare()
		g.ofRelease("1.0", nextLevel)
		if i == 1 {
			g.ofRelease("0.9", fsm.LatestFeatures)
		}
		g.open()
	}
	f.ready()
	f.wholeRoster()
	old, late := f.all[1], f.all[2]
	for _, leader := range []*gateway{f.all[0], old} {
		lead(t, leader, f.all...)
		for _, g := range f.all {
			// First while the leader may not have asked around yet, then with the name of who holds it back.
			eventually(t, "refusal", func() error {
				_, err := g.Propose(within(t, limit), later())
				if err == nil {
					t.Fatalf("%s under %s took it", g.opts.Name, leader.opts.Name)
				}
				if !strings.Contains(err.Error(), fmt.Sprintf("needs feature level %d, and level %d is in force: gw-2 (release 0.9) knows level %[2]d", nextLevel, fsm.LatestFeatures)) {
					return err
				}
				return nil
			})
			mustWrite(t, g, g.opts.Name+leader.opts.Name)
		}
		// What a gateway sends although it should know better is refused by the leader, and so is the level itself.
		follower := f.except(leader)[0]
		for _, cmd := range []fsm.Command{later(), &fsm.RaiseFeatures{Level: nextLevel}} {
			entry, err := fsm.Encode(cmd)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := follower.proposer.forward(within(t, limit), leader.self(), entry); err == nil {
				t.Errorf("%s took a %T", leader.opts.Name, cmd)
			}
		}
	}
	levelIs(t, fsm.LatestFeatures, f.all...)

	// Not while one of the roster is away: it may come back as it was.
	lead(t, f.all[0], f.all...)
	late.stop()
	old.stop()
	old.ofRelease("1.0", nextLevel)
	old.open()
	eventually(t, "held back by the one that is away", func() error {
		if s := f.all[0].levels.whoHoldsBack() + old.levels.whoHoldsBack(); s != "gw-3 does not answer" {
			return fmt.Errorf("%q", s)
		}
		return nil
	})
	levelIs(t, fsm.LatestFeatures, f.all[:2]...)
	late.open()
	f.ready()
	levelIs(t, nextLevel, f.all...)
	for _, g := range f.all {
		eventually(t, "a command of the level on "+g.opts.Name, func() error {
			_, err := g.Propose(within(t, limit), later())
			return err
		})
	}
	sameTables(t, f.all...)

	// From now on a gateway of the older release does not get in.
	stranger := f.add()
	eventually(t, "refusal", func() error {
		if s := stranger.Status(); !strings.Contains(s.Problem, fmt.Sprintf("this installation uses feature level %d, the release of the gateway knows %d", nextLevel, fsm.LatestFeatures)) {
			return fmt.Errorf("%q", s.Problem)
		}
		return nil
	})
	if _, ok := leader(t, f.all[:3]...).place(stranger.ID()); ok || stranger.ClusterID() != "" {
		t.Error("admitted all the same")
	}
}

// TestRemovedHoldsNothingBack takes a gateway that is gone for good out of the cluster.
func TestRemovedHoldsNothingBack(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.adjust = patient
	for i := range 3 {
		g := f.prepare()
		if i < 2 {
			g.knows = nextLevel
		}
		g.open()
	}
	f.ready()
	f.wholeRoster()
	f.all[2].stop()
	mustRemove(t, leader(t, f.all[:2]...), f.all[2].ID(), false)
	levelIs(t, nextLevel, f.all[:2]...)
}

// openError starts a gateway of this release that must refuse to, and returns why.
func (g *gateway) openError() error {
	g.t.Helper()
	o := g.opts
	o.Tables = fsm.New()
	p, err := New(o)
	if err != nil {
		g.t.Fatal(err)
	}
	err = p.Open(g.t.Context())
	if err == nil {
		p.Close()
		g.t.Fatal("started on data of a later release")
	}
	return err
}

// laterFormat makes the newest of several snapshots one of format 99, and all else about it right.
func laterFormat(t *testing.T, dir string) {
	t.Helper()
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, 3, liblog.NewRaft(slog.New(slog.DiscardHandler)))
	if err != nil {
		t.Fatal(err)
	}
	list, err := store.List()
	if err != nil || len(list) < 2 {
		t.Fatalf("%d snapshots, %v", len(list), err)
	}
	dir = filepath.Join(dir, "snapshots", list[0].ID)
	state, err := os.ReadFile(filepath.Join(dir, "state.bin"))
	if err != nil {
		t.Fatal(err)
	}
	state[7] = 99
	meta := map[string]any{}
	b, err := os.ReadFile(filepath.Join(dir, "meta.json"))
	if err == nil {
		err = json.Unmarshal(b, &meta)
	}
	if err != nil {
		t.Fatal(err)
	}
	meta["CRC"] = binary.BigEndian.AppendUint64(nil, crc64.Checksum(state, crc64.MakeTable(crc64.ECMA)))
	if b, err = json.Marshal(meta); err != nil {
		t.Fatal(err)
	}
	err = errors.Join(os.WriteFile(filepath.Join(dir, "state.bin"), state, 0o600), os.WriteFile(filepath.Join(dir, "meta.json"), b, 0o600), os.Remove(dir+".sum"))
	if err != nil {
		t.Fatal(err)
	}
}

// TestDataFromTheFuture starts gateways on what a later release left.
func TestDataFromTheFuture(t *testing.T) {
	t.Parallel()
	takeSnapshot := func(t *testing.T, g *gateway) {
		mustWrite(t, g, "one more")
		if err := g.raft.Load().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
	}
	appendEntry := func(data ...byte) func(*testing.T, *gateway) {
		return func(t *testing.T, g *gateway) {
			s, err := raftstore.Open(datadir.RaftDir(g.opts.DataDir), raftstore.Options{})
			if err != nil {
				t.Fatal(err)
			}
			last, err := s.Log.LastIndex()
			if err != nil {
				t.Fatal(err)
			}
			err = s.Log.StoreLog(&raft.Log{Index: last + 1, Term: 2, Type: raft.LogCommand, Data: data})
			if err := errors.Join(err, s.Close()); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, c := range []struct {
		name   string
		level  fsm.Features               // of the cluster
		before func(*testing.T, *gateway) // while it runs
		damage func(*testing.T, *gateway) // after it was stopped
		says   string
	}{
		{"unknown kind", fsm.LatestFeatures, nil, appendEntry(1, 0x7f, 0xff, 0xa0), "of the log: unsupported: command kind 32767 is not known"},
		{"unknown envelope", fsm.LatestFeatures, nil, appendEntry(9, 0, 6, 0xa0), "of the log: unsupported: envelope version 9 is not known"},
		{"level in the log", nextLevel, nil, nil, fmt.Sprintf("of the log: unsupported: feature level %d is not known", nextLevel)},
		{"level in the snapshot", nextLevel, takeSnapshot, nil, fmt.Sprintf("newest snapshot: unsupported: snapshot of feature level %d, this gateway knows %d", nextLevel, fsm.LatestFeatures)},
		{"format of the snapshot", fsm.LatestFeatures, func(t *testing.T, g *gateway) { takeSnapshot(t, g); takeSnapshot(t, g) }, func(t *testing.T, g *gateway) {
			laterFormat(t, filepath.Join(g.opts.DataDir, "raft"))
		}, "snapshot format 99 is not known"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFleet(t, 1)
			f.tune = func(r *raft.Config) { r.TrailingLogs = 1 }
			g := f.prepare()
			g.knows = c.level
			g.open()
			f.ready()
			levelIs(t, c.level, g)
			mustWrite(t, g, "d")
			if c.before != nil {
				c.before(t, g)
			}
			g.stop()
			if c.damage != nil {
				c.damage(t, g)
			}
			err := g.openError()
			for _, want := range []string{"was written by a later release", c.says, "start that release again"} {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%v: says nothing of %q", err, want)
				}
			}
		})
	}
}

// TestUnknownCommandStopsAllAlike puts an entry of a later release into a running log, past all gates.
func TestUnknownCommandStopsAllAlike(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.adjust = func(o *Options) { patient(o); o.Timing.Hold = 300 * time.Millisecond }
	for range 3 {
		f.add()
	}
	f.ready()
	levelIs(t, fsm.LatestFeatures, f.all...)
	f.wholeRoster()
	mustWrite(t, f.all[0], "before")
	sum := sameTables(t, f.all...)
	for _, entry := range [][]byte{{1, 0x7f, 0xff, 0xa0}, {1, 0, 6, 0xa0}} { // a known kind behind it
		eventually(t, "entry in the log", func() error {
			return leader(t, f.all...).raft.Load().Apply(entry, time.Second).Error()
		})
	}
	for _, g := range f.all {
		eventually(t, "halted", func() error {
			if g.tables.Halted() == nil || g.Ready() {
				return errors.New("it goes on")
			}
			return nil
		})
		if s := g.tables.Status(); s.Checksum != sum {
			t.Errorf("%s is at %v, the others were at %v", g.opts.Name, s.Checksum, sum)
		}
		if _, ok := g.tables.Device("before"); !ok {
			t.Errorf("%s does not answer any more", g.opts.Name)
		}
		eventually(t, "a write that finds no leader", func() error {
			_, err := g.Propose(within(t, limit), block("after"))
			switch {
			case err == nil:
				t.Fatalf("a write on %s", g.opts.Name)
			case errors.Is(err, fsm.ErrNoLeader):
				return nil
			}
			return err // the leader is giving up
		})
		g.stop()
		if err := g.openError(); !strings.Contains(err.Error(), "command kind 32767") {
			t.Errorf("%s starts again with %v", g.opts.Name, err)
		}
	}
}
