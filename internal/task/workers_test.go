package task

import (
	"testing"
	"testing/synctest"
	"time"
)

// wantGoroutines checks the count of g once all goroutines are blocked.
func wantGoroutines(t *testing.T, g *Group, want int, when string) {
	t.Helper()
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.n != want {
		t.Errorf("%s: %d goroutines, want %d", when, g.n, want)
	}
}

func TestWorkersAreReusedUntilTheirIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		w := NewWorkers(&g, time.Second, nil)
		slow := func() { time.Sleep(time.Minute) }
		w.Go(func() {})
		wantGoroutines(t, &g, 1, "after the first function")
		w.Go(slow)
		wantGoroutines(t, &g, 1, "after a function that found an idle worker")
		w.Go(slow)
		wantGoroutines(t, &g, 2, "after a function that found none")
		time.Sleep(time.Minute + time.Second - 1)
		wantGoroutines(t, &g, 2, "just before the idle timeout")
		time.Sleep(time.Nanosecond)
		wantGoroutines(t, &g, 0, "at the idle timeout")
	})
}

// A driver still sends its last requests after Close has begun, and then waits for its goroutines.
func TestStoppedWorkersRunFunctionsAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		stop := make(chan struct{})
		w := NewWorkers(&g, time.Hour, stop)
		w.Go(func() {})
		wantGoroutines(t, &g, 1, "before the stop")
		close(stop)
		wantGoroutines(t, &g, 0, "after the stop")
		ran := false
		w.Go(func() { ran = true })
		wantGoroutines(t, &g, 0, "after a later function")
		if !ran {
			t.Error("the later function did not run")
		}
	})
}
