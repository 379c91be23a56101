//go:build integration && linux

package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/api/client"
)

// smallDisks gives each gateway a file system of its own of that many MiB for its data, in memory. It needs the right to mount (root).
func smallDisks(t *testing.T, mib int) func(name string) string {
	t.Helper()
	root := t.TempDir()
	for i := range 3 {
		dir := filepath.Join(root, fmt.Sprintf("gw-%d", i+1))
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, fmt.Sprintf("size=%dm,mode=0700", mib)); err != nil {
			t.Fatalf("mount a small file system, which needs root: %v", err)
		}
		t.Cleanup(func() {
			if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
				t.Errorf("unmount: %v", err)
			}
		})
	}
	return func(name string) string { return filepath.Join(root, name) }
}

// fill takes all the room in a directory, and returns what gives it back.
func fill(t *testing.T, dir string) (empty func()) {
	t.Helper()
	path := filepath.Join(dir, "filling")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	chunk := make([]byte, 64<<10)
	for size := len(chunk); size > 0; { // smaller and smaller pieces, until not one byte goes in
		_, err = f.Write(chunk[:size])
		if err != nil {
			size /= 2
		}
	}
	if err := f.Close(); err != nil && !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Error(err)
		}
	}
}

// alarmed reports whether a gateway has the alarm.
func alarmed(s client.Status, name string) bool {
	return slices.ContainsFunc(s.Alarms, func(a client.Alarm) bool { return a.Name == name })
}

// TestFullDisks fills the disk of the leader, then of one that does not lead, then of all, under load: writes go on as long as a majority has room,
// are refused when it has none, and go on by themselves when there is room again; what is known is read all the while, and nothing stale is
// acknowledged.
func TestFullDisks(t *testing.T) {
	t.Parallel()
	dirs := smallDisks(t, 48)
	s := newStand(t, standOptions{dataDir: dirs})
	s.clusters(s.load.Clusters)
	stop := s.work(s.load)
	s.progress(50)
	full := func(want bool, gateways ...*gateway) {
		t.Helper()
		for _, g := range gateways {
			s.eventually(fmt.Sprintf("disk_full on %s to be %v", g.name, want), func() (bool, string) {
				status, err := g.client.Status(s.ctx)
				return err == nil && alarmed(status, "disk_full") == want, fmt.Sprintf("%+v %v", status.Alarms, err)
			})
		}
	}
	one := func(g *gateway) {
		t.Helper()
		empty := fill(t, dirs(g.name))
		full(true, g)
		s.leads(g)
		s.progress(20)
		if _, err := g.client.Clusters(s.ctx); err != nil {
			t.Errorf("a gateway with a full disk does not answer: %v", err)
		}
		empty()
		full(false, g)
		s.recover()
		s.progress(20)
	}
	one(s.leads())
	one(s.others(s.leads())[0])

	var empty []func()
	for _, g := range s.gateways {
		empty = append(empty, fill(t, dirs(g.name)))
	}
	full(true, s.gateways...)
	s.eventually("writes to be refused", func() (bool, string) {
		_, err := s.gateways[0].client.PutDevice(s.ctx, "refused", client.DevicePut{Cluster: s.load.Clusters[0]}, client.WriteOptions{})
		return isRefused(err), fmt.Sprint(err)
	})
	for _, g := range s.gateways {
		if _, err := g.client.Clusters(s.ctx); err != nil {
			t.Errorf("%s with a full disk does not answer: %v", g.name, err)
		}
	}
	for _, f := range empty {
		f()
	}
	full(false, s.gateways...)
	s.recover()
	s.progress(20)
	stop()
	if err := s.judge(); err != nil {
		t.Errorf("seed %d: %v", s.seed, err)
	}
}
