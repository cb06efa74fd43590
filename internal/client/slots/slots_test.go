package slots

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fill acquires all slots of a new pool.
func fill(t *testing.T) (*Pool, []*Slot) {
	p := new(Pool)
	held := make([]*Slot, minSize)
	for i := range held {
		held[i] = p.NewSlot(time.Hour)
		held[i].acquire(t.Context(), Tick)
		if held[i].Waited() {
			t.Fatal("a free slot has had to wait")
		}
	}
	return p, held
}

// enqueue adds n waiters that keep their slots.
func enqueue(t *testing.T, p *Pool, step Step, n int) {
	for range n {
		go p.NewSlot(time.Hour).acquire(t.Context(), step)
	}
	synctest.Wait()
}

func wantUsed(t *testing.T, p *Pool, when string, want int) {
	t.Helper()
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.used != want {
		t.Errorf("%s: %d slots are in use, want %d", when, p.used, want)
	}
}

func TestQueuesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		served := make(chan string, 10)
		for _, w := range []struct {
			name   string
			step   Step
			period time.Duration
		}{
			{"poll", Poll, time.Hour}, {"tick1", Tick, time.Hour}, {"tick2", Tick, time.Hour}, {"tick3", Tick, time.Hour},
			{"finish1", Finish, time.Hour}, {"finish2", Finish, time.Hour}, {"frequent", Tick, time.Second},
		} {
			go func() {
				s := p.NewSlot(w.period)
				s.acquire(t.Context(), w.step)
				served <- w.name
				s.release()
			}()
			synctest.Wait()
		}

		held[0].release()
		var order []string
		for range 7 {
			order = append(order, <-served)
		}
		if got, want := strings.Join(order, " "), "finish1 frequent finish2 tick1 poll tick2 tick3"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestSizeFollowsTheResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		observe := func(n int, took time.Duration) {
			for range n {
				held[0].Observe(took, false)
			}
		}
		observe(50, 100*time.Millisecond)
		enqueue(t, p, Tick, 1000)
		wantUsed(t, p, "after responses while nobody waited", minSize)

		observe(40, 290*time.Millisecond)
		wantUsed(t, p, "after fast responses", minSize+10)
		observe(3, 500*time.Millisecond)
		for _, s := range held[1:6] {
			s.release()
		}
		wantUsed(t, p, "after slow responses", minSize+7)
		observe(2000, 100*time.Millisecond)
		wantUsed(t, p, "after many fast responses", maxSize)

		held[0].Observe(time.Millisecond, true)
		held[0].release()
		wantUsed(t, p, "after a failure", maxSize-1)
	})
}

func TestPoolGrowsAgainWhenTheBackendHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		held[0].Observe(time.Millisecond, false)
		enqueue(t, p, Tick, 50)
		for range 100 {
			held[0].Observe(500*time.Millisecond, false)
		}
		if p.mu.Lock(); p.used <= minSize {
			t.Error("the pool has not grown")
		}
		p.mu.Unlock()
	})
}

func TestUnusedPoolReturnsToItsLeastSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		last := p.NewSlot(time.Hour)
		go last.acquire(t.Context(), Tick)
		synctest.Wait()
		for range 4 {
			held[0].Observe(time.Millisecond, false)
		}
		wantUsed(t, p, "in the first burst", minSize+1)
		for _, s := range append(held, last) {
			s.release()
		}
		enqueue(t, p, Tick, 50)
		wantUsed(t, p, "in the next burst", minSize)
	})
}

func TestSlotStaysInUseAfterATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		held[0].Observe(time.Millisecond, true)
		held[1].Observe(2*time.Second, false)
		held[2].Observe(2*time.Second, true)
		for _, s := range held[:3] {
			s.release()
		}
		wantUsed(t, p, "at once", minSize-2)
		time.Sleep(2 * backoff)
		wantUsed(t, p, "after the backoff", minSize-3)
	})
}

func TestOnlyNodesWaitWhileTheBackendFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		for _, step := range []Step{Finish, Call, Tick, Poll} {
			enqueue(t, p, step, 1)
		}
		held[1].Observe(time.Millisecond, false)
		held[0].Observe(time.Millisecond, true)
		wantUsed(t, p, "after a failure beside a response", minSize)
		time.Sleep(Timeout)
		held[0].Observe(Timeout, true)
		wantUsed(t, p, "after a failure", minSize+2)
		enqueue(t, p, Call, 1)
		wantUsed(t, p, "after another call", minSize+3)
	})
}

func TestCancelledWaiterGetsNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s := p.NewSlot(time.Hour)
		s.acquire(ctx, Tick)
		s.release()
		held[0].release()
		held[0].release()
		wantUsed(t, p, "after one release", minSize-1)
	})
}

func TestEachStaysWithinThePool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		begin := time.Now()
		held[0].Each(t.Context(), 5, func(int) { time.Sleep(time.Second) })
		if took := time.Since(begin); took != 5*time.Second {
			t.Errorf("five calls with one free slot took %v", took)
		}
		wantUsed(t, p, "afterwards", minSize)
	})
}

func TestStepThatHasItsSlotGetsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pool)
		s := p.NewSlot(time.Hour)
		s.acquire(t.Context(), Tick)
		s.acquire(t.Context(), Finish)
		wantUsed(t, p, "after the second call", 1)
	})
}

func TestResponseAfterATimeoutDoesNotShortenTheBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		held[0].Observe(Timeout, true)
		held[0].Observe(time.Millisecond, false)
		held[0].release()
		wantUsed(t, p, "after the step", minSize)
		time.Sleep(2 * backoff)
		wantUsed(t, p, "after the backoff", minSize-1)
	})
}

func TestStepWithOneRequestKeepsItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		enqueue(t, p, Poll, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if held[0].Each(ctx, 1, func(int) {}); ctx.Err() != nil {
			t.Error("it has waited for a slot")
		}
	})
}

func TestTimeoutsDoNotMakeSlowResponsesUsual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, held := fill(t)
		held[0].Observe(time.Millisecond, false)
		held[0].Observe(time.Minute, true)
		enqueue(t, p, Poll, 10)
		for range 8 {
			held[1].Observe(time.Second, false)
		}
		wantUsed(t, p, "after slow responses", minSize)
	})
}

func TestStepHoldsItsSlotExceptWhileItYields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pool)
		s := p.NewSlot(time.Hour)
		err := s.Do(t.Context(), Tick, func() error {
			wantUsed(t, p, "in a step", 1)
			for used, resume := range []bool{false, true} {
				got := s.Yield(t.Context(), Finish, func() bool {
					wantUsed(t, p, "during a wait", 0)
					return resume
				})
				if got != resume {
					t.Errorf("Yield has returned %v after a wait that has returned %v", got, resume)
				}
				wantUsed(t, p, "after a wait", used)
			}
			return context.Canceled
		})
		if err != context.Canceled {
			t.Errorf("Do has returned %v", err)
		}
		wantUsed(t, p, "after the step", 0)
	})
}

// The deferred calls of a step release locks after a function that has ended its goroutine.
func TestStepGetsItsSlotBackIfAWaitEndsTheGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(Pool)
		s := p.NewSlot(time.Hour)
		var step sync.WaitGroup
		step.Go(func() {
			s.Do(t.Context(), Tick, func() error {
				defer wantUsed(t, p, "in a deferred call", 1)
				s.Yield(t.Context(), Finish, func() bool {
					runtime.Goexit()
					return false
				})
				return nil
			})
		})
		step.Wait()
		wantUsed(t, p, "after the step", 0)
	})
}
