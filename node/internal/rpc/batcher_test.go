package rpc

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// echo is a Batcher whose calls take a second and return their questions.
type echo struct {
	Batcher[int, int]
	running sync.WaitGroup
	mu      sync.Mutex // guards batches
	batches [][]int
}

func newEcho(maxCalls, maxWeight int) *echo {
	e := &echo{}
	e.Go, e.MaxCalls, e.MaxWeight = e.running.Go, maxCalls, maxWeight
	e.Call = func(questions []int) []int {
		e.mu.Lock()
		e.batches = append(e.batches, questions)
		e.mu.Unlock()
		time.Sleep(time.Second)
		return questions
	}
	return e
}

// check submits the questions one after the other, each with its value as weight, and compares the calls.
func (e *echo) check(t *testing.T, questions []int, want string) {
	t.Helper()
	var replies []<-chan int
	for _, q := range questions {
		replies = append(replies, e.Submit(q, q))
		synctest.Wait()
	}
	for i, reply := range replies {
		if got := <-reply; got != questions[i] {
			t.Errorf("question %d got the reply %d", questions[i], got)
		}
	}
	if e.running.Wait(); fmt.Sprint(e.batches) != want || e.Waiting() != 0 {
		t.Errorf("calls %v, want %s", e.batches, want)
	}
}

func TestBatcher(t *testing.T) {
	for _, tc := range []struct {
		name      string
		change    func(*echo)
		questions []int
		want      string
	}{
		{"questions share the next call, in order", func(*echo) {}, []int{1, 2, 3, 4}, "[[1] [2 3 4]]"},
		{"a heavy batch is split", func(*echo) {}, []int{1, 5, 5, 1, 11, 2}, "[[1] [5 5] [1] [11] [2]]"},
		{"a free slot starts a call", func(e *echo) { e.MaxCalls = 2 }, []int{1, 2, 3, 4}, "[[1] [2] [3 4]]"},
		{"but not before the patience ends", func(e *echo) { e.MaxCalls, e.Patience = 2, time.Hour }, []int{1, 2, 3}, "[[1] [2 3]]"},
		{"a delay collects questions", func(e *echo) { e.Delay = time.Second }, []int{1, 2, 3}, "[[1 2 3]]"},
		{
			"only questions of one kind share a call", func(e *echo) { e.Joins = func(a, b int) bool { return a%2 == b%2 } },
			[]int{1, 2, 3, 4, 5, 6}, "[[1] [2 4] [3 5] [6]]",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newEcho(1, 10)
				tc.change(e)
				e.check(t, tc.questions, tc.want)
			})
		})
	}
}
