// Package slots bounds the requests that the jobs of one client have in flight, so that its other locks are served when
// thousands of ticks or reruns are due together.
//
// A job needs a [Slot] of its client's [Pool] for each step: a poll, the admission of a tick, or the start or the end of a
// run. [Slot.Do] runs a step, and [Slot.Yield] releases the slot while the job sleeps, waits for a lock or runs its
// function. The timeouts of a step begin when it has its slot.
//
// The pool has minSize slots, and grows for as long as that does not slow the responses. With 20 connections and a round
// trip of 100 ms, it settles near 50 slots, where a request takes 300 ms. A client that pipelines reaches maxSize.
// So a small pool of connections keeps room for other locks, and a client that pipelines is not slowed down.
//
// The pool grows only while jobs wait for a slot, and a failed request shrinks it to minSize. A step loses its slot if one
// of its requests has had no response for 2 s: see [Slot.Forfeit].
//
// While the backend fails, only nodes wait for a slot. Try, RunTick and the end of a run go ahead without waiting, so that
// they keep their time limits. If the tick of a node is superseded while the node waits, the node runs the latest tick.
package slots

import (
	"cmp"
	"container/list"
	"context"
	"math/bits"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
)

const (
	minSize = 8
	maxSize = 256

	// Each fast response adds this part of a slot, and each slow one removes a whole slot. The pool goes on growing until
	// the first slow response arrives, so it must not grow fast.
	growth = 0.25

	// A request is slow if it takes this much longer than is usual with minSize slots.
	maxQueueing = 200 * time.Millisecond

	// Timeout is how long a request must have taken for its failure to count as a timeout. That includes a TryLock that
	// has retried for all of its time. The slot of its step then stays in use for about backoff.
	Timeout = 500 * time.Millisecond
	backoff = time.Second
)

// Step is what a job needs its slot for.
type Step int

// The first two have callers with a time limit, so they do not wait while the backend fails.
const (
	Finish Step = iota // the rest of what a job has begun
	Call               // a call of Try or RunTick
	Tick               // a node's tick
	Poll               // a node's start, or its reads between two ticks
)

// The waiters are in one queue for each Step and each power of two of their job's period, and the queues take turns. So a
// job that is due every 10 s does not wait behind a thousand daily ones, and yet cannot keep them waiting. Among
// the queues of one period, that of Finish goes first.
const (
	queuesPerStep = 64
	numQueues     = (int(Poll) + 1) * queuesPerStep
)

// Pool is the slots of one client. The zero value is ready for use.
type Pool struct {
	mu       sync.Mutex
	used     int
	extra    float64       // slots beyond minSize
	usual    time.Duration // the moving average of the responses while at most minSize slots are in use
	servedAt time.Time     // the last response
	failing  bool          // the last request has failed, and no other has had a response for some time

	queues  map[int]*list.List // of *waiter; none is empty
	current int                // the queue that was served last
}

type waiter struct {
	slot    *Slot
	granted chan struct{}
}

// Slot is one job's use of a Pool. A nil Slot ignores Observe, and does not limit Each.
type Slot struct {
	pool   *Pool
	period time.Duration

	// Guarded by pool.mu.
	held     int // 0 or 1, unless two goroutines have waited for it together
	timedOut bool
	waited   bool
}

// NewSlot returns a slot that is not held, for a job with the given time between its ticks.
func (p *Pool) NewSlot(period time.Duration) *Slot { return &Slot{pool: p, period: max(period, 0)} }

// Do runs one step: it waits for s, calls f, and releases s. It returns the error of f. If ctx ends during the wait, it
// calls f without the slot, since f may have locks to release. f must not call Do.
func (s *Slot) Do(ctx context.Context, step Step, f func() error) error {
	s.acquire(ctx, step)
	defer s.release()
	return f()
}

// Yield releases s during wait, for a step that holds it. If wait returns false, the step is about to end, and does so
// without the slot. Otherwise Yield waits for s as Do does, also if wait panics. It returns the result of wait.
func (s *Slot) Yield(ctx context.Context, step Step, wait func() (resume bool)) (resume bool) {
	s.release()
	resume = true
	defer func() {
		if resume {
			s.acquire(ctx, step)
		}
	}()
	return wait()
}

// Forfeit releases s during a step, one of whose requests has had no response for the given time. Any
// goroutine may call it.
func (s *Slot) Forfeit(silence time.Duration) {
	s.Observe(silence, true)
	s.release()
}

// Regain waits for s as Do does if its step has forfeited it, and otherwise returns at once. A step calls it between its
// parts, so that one slow request does not exempt all others from the bound.
func (s *Slot) Regain(ctx context.Context, step Step) { s.acquire(ctx, step) }

// Waited reports whether s was not free the last time that Do, Yield or Regain needed it.
func (s *Slot) Waited() bool {
	s.pool.mu.Lock()
	defer s.pool.mu.Unlock()
	return s.waited
}

// acquire blocks until s is held or ctx ends.
func (s *Slot) acquire(ctx context.Context, step Step) {
	p, index := s.pool, int(step)*queuesPerStep+bits.Len64(uint64(s.period))
	p.mu.Lock()
	if s.held == 0 && p.mayGrant(index) {
		p.grant(s)
	}
	s.waited = s.held == 0
	if !s.waited {
		p.mu.Unlock()
		return
	}
	w := &waiter{s, make(chan struct{})}
	element := p.queue(index).PushBack(w)
	p.mu.Unlock()

	select {
	case <-w.granted:
	case <-ctx.Done():
		p.mu.Lock()
		defer p.mu.Unlock()
		p.dequeue(index, element)
	}
}

// release does nothing unless s is held.
func (s *Slot) release() {
	p := s.pool
	p.mu.Lock()
	held, timedOut := s.held, s.timedOut
	s.held, s.timedOut = 0, false
	p.mu.Unlock()

	if timedOut {
		time.AfterFunc(task.Jitter(backoff), func() { p.free(held) })
	} else {
		p.free(held)
	}
}

// Each calls f with 0 to n-1 concurrently, for a step that holds s. Each call has a slot of its own.
func (s *Slot) Each(ctx context.Context, n int, f func(int)) {
	var calls sync.WaitGroup
	for i := 1; i < n; i++ {
		calls.Go(func() {
			if s != nil {
				own := s.pool.NewSlot(s.period)
				own.acquire(ctx, Finish)
				defer own.release()
			}
			f(i)
		})
	}
	if n > 0 {
		f(0)
	}
	if n > 1 && s != nil { // The others may need this slot.
		s.release()
		defer s.acquire(ctx, Finish)
	}
	calls.Wait()
}

// Observe adapts the size of the pool to a request of the step.
func (s *Slot) Observe(took time.Duration, failed bool) {
	if s == nil {
		return
	}
	p := s.pool
	p.mu.Lock()
	defer p.mu.Unlock()

	if !failed {
		p.servedAt = time.Now()
	}
	p.failing = failed && time.Since(p.servedAt) >= Timeout
	s.timedOut = s.timedOut || failed && took >= Timeout
	if !failed && p.used <= minSize {
		p.usual = (7*cmp.Or(p.usual, took) + took) / 8
	}
	switch {
	case failed:
		p.extra = 0
	case took > p.usual+maxQueueing, len(p.queues) == 0:
		p.extra = max(p.extra-1, 0)
	default:
		p.extra = min(p.extra+growth, maxSize-minSize)
	}
	p.serve()
}

func (p *Pool) free(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used -= n
	p.serve()
	if p.used == 0 { // The next steps may have other requests.
		p.extra = 0
	}
}

// The other methods need p.mu.

func (p *Pool) mayGrant(index int) bool {
	return p.used < minSize+int(p.extra) || p.failing && Step(index/queuesPerStep) <= Call
}

func (p *Pool) grant(s *Slot) {
	p.used++
	s.held++
}

// serve grants slots to as many waiters as it may.
func (p *Pool) serve() {
	for {
		index, ok := p.nextQueue()
		if !ok {
			return
		}
		first := p.queues[index].Front()
		p.dequeue(index, first)
		p.current = index

		w := first.Value.(*waiter)
		p.grant(w.slot)
		close(w.granted)
	}
}

// nextQueue returns the queue whose first waiter gets a slot now.
func (p *Pool) nextQueue() (next int, ok bool) {
	distance := func(index int) int { return (index - p.current - 1 + numQueues) % numQueues }
	for index := range p.queues {
		finish := index % queuesPerStep
		isBehindFinish := index != finish && p.queues[finish] != nil
		if p.mayGrant(index) && !isBehindFinish && (!ok || distance(index) < distance(next)) {
			next, ok = index, true
		}
	}
	return next, ok
}

func (p *Pool) queue(index int) *list.List {
	if p.queues == nil {
		p.queues = map[int]*list.List{}
	}
	if p.queues[index] == nil {
		p.queues[index] = list.New()
	}
	return p.queues[index]
}

// dequeue removes a waiter, unless it has been served.
func (p *Pool) dequeue(index int, waiter *list.Element) {
	q := p.queue(index)
	q.Remove(waiter) // It ignores an element that is not in q.
	if q.Len() == 0 {
		delete(p.queues, index)
	}
}
