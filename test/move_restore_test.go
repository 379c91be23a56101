package test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// TestRevertAfterRestore restores a backup that has one move and lacks a later one.
func TestRevertAfterRestore(t *testing.T) {
	t.Parallel()
	const number = 10
	w := newWorld(t, 1, nil)
	w.raised()
	west := w.addSite("west", 1, nil)
	w.addSite("east", 1, nil)
	w.addSite("north", 1, nil)
	w.pumps("west", number, number)
	move := func(from, to string) uint64 {
		res, err := w.operator().StartMove(w.ctx, client.MoveSpec{From: from, To: to}, client.WriteOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return w.moveEnds(res.Move.ID, "done").ID
	}
	saved := move("west", "east")
	var backup bytes.Buffer
	if err := w.operator().SaveSnapshot(w.ctx, &backup); err != nil {
		t.Fatal(err)
	}
	later := move("east", "north")
	w.restore(backup.Bytes())

	if m := w.moveEnds(later, "cancelled"); m.Progress != (client.MoveProgress{Total: number}) || m.Reason == "" {
		t.Errorf("the later move: %+v", m)
	}
	_, err := w.operator().ChangeMove(w.ctx, later, "revert", client.WriteOptions{})
	if codeOf(err) != client.CodeConflict || !strings.Contains(err.Error(), "already undone") {
		t.Errorf("revert of the later move: %v", err)
	}
	if m := w.moveEnds(saved, "done"); m.Progress.Moved != number {
		t.Errorf("the saved move: %+v", m)
	}
	if _, err := w.operator().ChangeMove(w.ctx, saved, "revert", client.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	w.moveEnds(saved, "reverted")
	w.eventually("all devices back in west", func() (bool, string) {
		n := west.connected("pump-")
		return n == number, fmt.Sprint(n)
	})
}
