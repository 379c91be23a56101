package main

import (
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

func TestProxyGetsACoreOfItsOwn(t *testing.T) {
	var all, got unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		t.Fatal(err)
	}
	own, others := splitCores(all)
	for i := range all {
		if own.Count() != 1 || own[i]&others[i] != 0 || own[i]|others[i] != all[i] {
			t.Fatalf("%v is split into %v and %v", all, own, others)
		}
	}
	child := exec.CommandContext(t.Context(), "sleep", "60")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = child.Wait() })
	if err := pinProcess(child.Process.Pid, own); err != nil {
		t.Fatal(err)
	}
	if err := unix.SchedGetaffinity(child.Process.Pid, &got); err != nil || got != own {
		t.Errorf("the process runs on %v, %v", got, err)
	}
}
