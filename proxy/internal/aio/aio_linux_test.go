package aio

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/proxy/event/uring"
)

// calls is global, so that its data is on the heap.
var calls []uring.Call

// The caller repeats the calls that Run has not counted, so a socket among them must stay open and untouched.
func TestRunStopsAtTheFirstCallThatTheKernelRefuses(t *testing.T) {
	q, err := New()
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	var pairs [5][2]int
	calls = nil
	for i, op := range []uring.Op{uring.Send, uring.Close, uring.Send, uring.Close, uring.Send} {
		if pairs[i], err = unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0); err != nil {
			t.Fatal(err)
		}
		calls = append(calls, uring.Call{Op: op, FD: int32(pairs[i][0]), Data: []byte("ping")})
	}
	calls[2].FD = -1
	if made := q.Run(calls); made != 2 || calls[0].N != 4 {
		t.Fatalf("made %d calls: %+v", made, calls)
	}
	const closed, empty = 0, -1
	for i, want := range []int{4, closed, empty, empty, empty} {
		if n, err := unix.Read(pairs[i][1], make([]byte, 8)); n != want {
			t.Errorf("the peer of call %d reads %d bytes, %v; want %d", i, n, err, want)
		}
	}
}
