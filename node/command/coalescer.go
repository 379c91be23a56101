package command

import (
	"sync"
	"time"
)

const (
	// gatherTime is the least time between two calls under load. A call costs as much CPU as dozens of questions in it.
	gatherTime = 4 * time.Millisecond
	// overtakeTime is the age of a call after which new questions no longer wait for it.
	overtakeTime = 25 * time.Millisecond
)

// coalescer turns many questions into few calls. A question leaves at once if no call is under way, and otherwise with
// all that have gathered meanwhile.
type coalescer[Q, A any] struct {
	call      func([]Q) []A // returns one answer for each question, in bounded time
	maxCalls  int
	maxWeight int // of the questions of one call
	running   *sync.WaitGroup

	mu    sync.Mutex // guards the following
	queue []queued[Q, A]
	calls int
	begun time.Time // of the latest call
}

type queued[Q, A any] struct {
	question Q
	weight   int
	answer   chan A
}

// submit queues a question. The caller need not read the answer.
func (c *coalescer[Q, A]) submit(question Q, weight int) <-chan A {
	answer := make(chan A, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(c.queue, queued[Q, A]{question, weight, answer})
	if c.calls == 0 || c.calls < c.maxCalls && time.Since(c.begun) > overtakeTime {
		c.calls, c.begun = c.calls+1, time.Now()
		c.running.Go(c.drainQueue)
	}
	return answer
}

func (c *coalescer[Q, A]) drainQueue() {
	for group := c.takeGroup(); group != nil; group = c.takeGroup() {
		questions, begun := make([]Q, len(group)), time.Now()
		for i := range group {
			questions[i] = group[i].question
		}
		for i, answer := range c.call(questions) {
			group[i].answer <- answer
		}
		if len(group) > 1 {
			time.Sleep(gatherTime - time.Since(begun))
		}
	}
}

// takeGroup returns the questions for the next call. After nil, the caller must make no more calls.
func (c *coalescer[Q, A]) takeGroup() (group []queued[Q, A]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) == 0 {
		c.queue = nil
		c.calls--
		return nil
	}
	n, weight := 1, c.queue[0].weight
	for ; n < len(c.queue) && weight+c.queue[n].weight <= c.maxWeight; n++ {
		weight += c.queue[n].weight
	}
	group, c.queue, c.begun = c.queue[:n], c.queue[n:], time.Now()
	return group
}
