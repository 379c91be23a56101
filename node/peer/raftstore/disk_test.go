package raftstore

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The test runs itself as a child, which stops in the middle of a write.
func TestFrozenProcessBlamesNoDisk(t *testing.T) {
	const limit, childFlag = 500 * time.Millisecond, "TURNOUT_TEST_FREEZE"
	if os.Getenv(childFlag) != "" {
		m := newMonitor(t.TempDir(), &Options{SlowAfter: limit, HungAfter: limit, Disk: realDisk{}})
		var during Health
		err := m.write("log", func() error {
			began := time.Now()
			err := syscall.Kill(os.Getpid(), syscall.SIGSTOP)
			for err == nil && time.Since(began) < 2*limit { // another thread may take the signal a moment later
				time.Sleep(time.Millisecond)
			}
			during = m.health()
			return err
		})
		if after := m.health(); err != nil || during.Slow || during.Hung || after.Slow {
			t.Fatalf("during the write %+v, after it %+v: %v", during, after, err)
		}
		return
	}
	var output strings.Builder
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env, child.Stdout, child.Stderr = append(os.Environ(), childFlag+"=1"), &output, &output
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(child.Process.Pid, &status, syscall.WUNTRACED, nil); err != nil || !status.Stopped() {
		t.Fatalf("the child did not stop: %v, %v", status, err)
	}
	time.Sleep(2 * limit)
	if err := child.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if err := child.Wait(); err != nil {
		t.Fatalf("%v: %s", err, &output)
	}
}
