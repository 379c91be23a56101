//go:build integration && linux

package stand

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// A container or an "ip netns exec" that starts while a Stubborn volume is mounted gets a copy of the mount and keeps it. The volume closes all the same.
func TestVolumeClosesWhileAnotherNamespaceHoldsIt(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "host")
	build := exec.Command("go", "build", "-C", "../host", "-o", program)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build host: %v\n%s", err, out)
	}
	v, err := newVolume(Stubborn, dir, "volume", program)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(v.at, "file"), []byte("kept"), 0o600); err != nil {
		t.Fatal(err)
	}
	holder := exec.Command("unshare", "--mount", "--propagation", "private", "sh", "-c", "echo held; exec sleep 300")
	out, err := holder.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = holder.Process.Kill(); _ = holder.Wait() }()
	if _, err := out.Read(make([]byte, 16)); err != nil {
		t.Fatal(err)
	}
	if held, err := os.ReadFile("/proc/" + strconv.Itoa(holder.Process.Pid) + "/mounts"); err != nil || !strings.Contains(string(held), v.at) {
		t.Fatalf("the other namespace does not have the mount: %v", err)
	}

	closed := make(chan error, 1)
	go func() { closed <- v.close() }()
	select {
	case err := <-closed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(childTimeout + 10*time.Second):
		t.Fatal("the volume does not close")
	}
	if own, err := os.ReadFile("/proc/self/mounts"); err != nil || strings.Contains(string(own), v.at) {
		t.Errorf("still mounted here: %v", err)
	}
	if got, err := os.ReadFile(filepath.Join(v.back, "file")); err != nil || string(got) != "kept" {
		t.Errorf("the file holds %q, %v", got, err)
	}
}
