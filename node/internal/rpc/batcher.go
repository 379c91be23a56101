package rpc

import (
	"sync"
	"time"
)

// Batcher turns many questions into few calls, because a call costs as much CPU as dozens of questions in it. Questions
// that arrive while no call may start share the next call. A batch that is too heavy for one call is split. With
// MaxCalls 1, questions leave in the order in which they came. Any goroutine may use a Batcher.
type Batcher[Question, Reply any] struct {
	Call      func([]Question) []Reply // returns one reply for each question, in bounded time
	Go        func(func())             // starts a goroutine that the owner waits for when it closes
	MaxCalls  int                      // at the same time
	MaxWeight int                      // of the questions of one call
	// Joins reports whether a question may share the call of an earlier one. nil: always.
	Joins func(first, next Question) bool

	Delay    time.Duration // before each call, to collect more questions
	Interval time.Duration // how long a call with several questions keeps its slot, however fast it is
	Patience time.Duration // how long questions wait for the latest call before they start another one

	mu       sync.Mutex // guards the rest
	queue    []queued[Question, Reply]
	calls    int
	starting bool      // a goroutine is about to take questions from the queue
	begun    time.Time // of the latest call
}

type queued[Question, Reply any] struct {
	question Question
	weight   int
	reply    chan Reply
}

// Submit queues a question. The caller need not read the reply.
func (b *Batcher[Question, Reply]) Submit(q Question, weight int) <-chan Reply {
	reply := make(chan Reply, 1)
	b.mu.Lock()
	b.queue = append(b.queue, queued[Question, Reply]{q, weight, reply})
	b.unlockAndStart()
	return reply
}

// Waiting returns how many questions wait for a call.
func (b *Batcher[Question, Reply]) Waiting() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.queue)
}

// unlockAndStart releases b.mu, and starts a call if questions wait and the limits allow one.
func (b *Batcher[Question, Reply]) unlockAndStart() {
	start := len(b.queue) > 0 && !b.starting && (b.calls == 0 || b.calls < b.MaxCalls && time.Since(b.begun) >= b.Patience)
	if start {
		b.starting, b.calls = true, b.calls+1
	}
	b.mu.Unlock()
	if start {
		b.Go(b.runCall)
	}
}

func (b *Batcher[Question, Reply]) runCall() {
	time.Sleep(b.Delay)
	begun := time.Now()
	b.mu.Lock()
	questions, replies := b.takeBatch()
	b.starting, b.begun = false, begun
	b.unlockAndStart()
	for i, reply := range b.Call(questions) {
		replies[i] <- reply
	}
	if len(questions) > 1 {
		time.Sleep(b.Interval - time.Since(begun))
	}
	b.mu.Lock()
	b.calls--
	b.unlockAndStart()
}

// takeBatch removes the oldest question from the queue, and those that fit into its call. The caller holds b.mu.
func (b *Batcher[Question, Reply]) takeBatch() (questions []Question, replies []chan Reply) {
	var skipped []queued[Question, Reply]
	for weight := 0; len(b.queue) > 0 && (weight == 0 || weight+b.queue[0].weight <= b.MaxWeight); b.queue = b.queue[1:] {
		if q := b.queue[0]; len(questions) > 0 && b.Joins != nil && !b.Joins(questions[0], q.question) {
			skipped = append(skipped, q)
		} else {
			questions, replies, weight = append(questions, q.question), append(replies, q.reply), weight+q.weight
		}
	}
	if len(skipped) > 0 || len(b.queue) == 0 { // an empty queue frees its memory
		b.queue = append(skipped, b.queue...)
	}
	return questions, replies
}
