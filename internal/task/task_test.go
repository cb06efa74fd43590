package task

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A call that Close cuts short may have had its effect. Only one that begins afterwards surely had none.
func TestGroupGrowsDuringWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Group
		begin := time.Now()
		g.Go(func() {
			time.Sleep(2 * time.Second)
			g.Go(func() { time.Sleep(time.Second) })
		})
		if g.Wait(time.Second); time.Since(begin) != time.Second {
			t.Errorf("a wait of 1s took %v", time.Since(begin))
		}
		if g.Wait(time.Hour); time.Since(begin) != 3*time.Second {
			t.Errorf("work of 3s was over after %v", time.Since(begin))
		}
	})
}

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	for retries, want := range map[int]time.Duration{-1: 20, 0: 20, 1: 40, 5: 640, 6: 1000, 62: 1000, 1000: 1000} {
		if got := Backoff(20, 1000, retries); got != want {
			t.Errorf("after %d retries: %d, want %d", retries, got, want)
		}
	}
	if got := Backoff(20, 5, 0); got != 5 {
		t.Errorf("with a limit below the first delay: %d", got)
	}
}

func TestAttemptsBackOffUntilTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		begin, previous, count := time.Now(), time.Now(), 0
		for n := range Attempts(ctx, time.Second, 4*time.Second) {
			want := []time.Duration{0, time.Second, 2 * time.Second, 4 * time.Second}[min(n, 3)]
			if got := time.Since(previous); n != count || got < want/2 || got > want*3/2 {
				t.Fatalf("attempt %d has the number %d and came after %v, want about %v", count, n, got, want)
			}
			previous = time.Now()
			count++
		}
		if took := time.Since(begin); took != time.Hour {
			t.Errorf("the attempts ended after %v", took)
		}

		count = 0
		for range Attempts(ctx, time.Second, time.Second) {
			count++
		}
		if count != 1 {
			t.Errorf("%d attempts with a context that has ended, want 1", count)
		}
	})
}
