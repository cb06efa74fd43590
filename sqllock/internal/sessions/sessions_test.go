package sessions

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
)

// server is a model of a process list.
type server struct {
	mu      sync.Mutex
	running []string
	latency time.Duration
	err     error // of every check
	checks  int
}

func (s *server) list(ctx context.Context, _ string) ([]string, error) {
	s.mu.Lock()
	s.checks++
	running, latency := slices.Clone(s.running), s.latency
	s.mu.Unlock()
	if latency > 0 && !task.Sleep(ctx, latency) {
		return nil, ctx.Err()
	}
	return running, s.err
}

// stall orphans a statement that keeps running, and reports whether it has got a slot.
func (s *server) stall(l *Limiter, class Class, key string) bool {
	slot, ok := l.Take(class, key)
	if ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running = append(s.running, slot.Tag)
		l.Orphan(slot)
	}
	return ok
}

// fill stalls statements until they are held back, and returns their number.
func (s *server) fill(l *Limiter, class Class) (n int) {
	for n < 1000 && s.stall(l, class, "") {
		n++
	}
	return n
}

func (s *server) resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = nil
}

// await waits for a slot, and returns it at once.
func (s *server) await(l *Limiter, class Class, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	slot, err := l.Await(ctx, class, "", func() error {
		l.Check(ctx, s.list)
		return nil
	})
	l.Return(slot)
	return err
}

func TestNothingIsHeldBackWithoutAnOrphanedSession(t *testing.T) {
	for _, l := range []*Limiter{NewLimiter(), nil} {
		for i := range 100 {
			if _, ok := l.Take(Write, "key"); !ok {
				t.Fatalf("request %d was held back", i)
			}
		}
	}
}

func TestSessionsStayLevelThroughALongStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := NewLimiter(), new(server)
		const stall = 10 * time.Minute
		for began := time.Now(); time.Since(began) < stall; time.Sleep(RetryDelay) {
			for _, class := range []Class{Write, Read, Release, Renewal} {
				if s.fill(l, class) == 0 && l.ClaimCheck(class) {
					l.Check(t.Context(), s.list)
				}
			}
		}
		if len(s.running) != maxSlots || l.Room() != 2 {
			t.Errorf("%d sessions and room for %d, want %d and 2", len(s.running), l.Room(), maxSlots)
		}
		if most := int(stall / renewalCheckInterval); s.checks > most {
			t.Errorf("%d checks, want at most %d", s.checks, most)
		}
	})
}

func TestOtherRequestsLeaveRenewalsTheirShare(t *testing.T) {
	l, s := NewLimiter(), new(server)
	for _, class := range []Class{Read, Write, Release} {
		s.fill(l, class)
	}
	if room := l.Room(); room < reserved[Renewal] {
		t.Errorf("there is room for %d connections", room)
	}
	if n := s.fill(l, Renewal); n != reserved[Renewal] {
		t.Errorf("renewals have got %d slots, want %d", n, reserved[Renewal])
	}
}

// Each of them may be orphaned next.
func TestSlotsInUseCount(t *testing.T) {
	l, s := NewLimiter(), new(server)
	var inUse Slot
	for range 16 {
		inUse, _ = l.Take(Write, "")
	}
	if n := s.fill(l, Write); n != shared-16 {
		t.Errorf("%d further writes, want %d", n, shared-16)
	}
	l.Return(inUse)
	if !l.Allows(Write, "") {
		t.Error("a slot that was returned is not free")
	}
}

func TestRowWithASlowStatementTakesNoFurtherSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := NewLimiter(), new(server)
		s.stall(l, Write, "locked")
		time.Sleep(dbconn.MinSilence)
		l.Check(t.Context(), s.list)
		if l.Allows(Write, "locked") || !l.Allows(Write, "other") || !l.Allows(Write, "") {
			t.Error("not exactly the requests for the locked row are held back")
		}
		s.resume()
		l.Check(t.Context(), s.list)
		if !l.Allows(Write, "locked") {
			t.Error("the row is held back after its statement has ended")
		}
	})
}

// On a healthy server, a caller that is cancelled orphans a statement that is about to end.
func TestFewCancelledStatementsDoNotHoldBackTheirRow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := NewLimiter(), new(server)
		n := 0
		for n < shared && s.stall(l, Write, "row") {
			n++
		}
		if n != maxPerRow {
			t.Errorf("the row has got %d slots, want %d", n, maxPerRow)
		}
	})
}

// A proxy may close the connection at a statement that it does not know, or reply with an error that means anything.
func TestCheckThatAlwaysFailsHoldsNothingBackForGood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := NewLimiter(), &server{err: io.ErrUnexpectedEOF}
		s.fill(l, Write)
		l.Check(t.Context(), s.list)
		if l.Allows(Write, "") {
			t.Error("one broken connection has freed the slots")
		}
		if err := s.await(l, Write, time.Second); err != nil {
			t.Error(err)
		}
	})
}

func TestEndOfAStallIsNoticedSoon(t *testing.T) {
	for class, interval := range map[Class]time.Duration{Write: checkInterval, Renewal: renewalCheckInterval} {
		synctest.Test(t, func(t *testing.T) {
			l, s := NewLimiter(), new(server)
			s.fill(l, class)
			if err := s.await(l, class, time.Minute); !errors.Is(err, ErrStalled) || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("during the stall: %v", err)
			}
			s.resume()
			if err := s.await(l, class, interval+2*RetryDelay); err != nil {
				t.Errorf("class %d, after the stall: %v", class, err)
			}
		})
	}
}

// The statements never reached the server, or reached another one.
func TestDeadNetworkUsesUpNothingForGood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := NewLimiter(), &server{latency: time.Hour}
		s.fill(l, Write)
		s.resume()
		began := time.Now()
		reconnect := l.Check(t.Context(), s.list)
		if took := time.Since(began); !reconnect || took > time.Second || l.Allows(Write, "") {
			t.Errorf("a check on a silent connection has taken %v, and returned %v", took, reconnect)
		}
		s.latency = 0
		if err := s.await(l, Write, time.Millisecond); err != nil {
			t.Errorf("on a new connection: %v", err)
		}
	})
}

func TestSlowServerGetsLongerChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := NewLimiter(), &server{latency: 3 * time.Second}
		s.fill(l, Write)
		s.resume()
		if err := s.await(l, Write, 10*time.Second); err != nil {
			t.Error(err)
		}
	})
}

func TestCheckFreesOnlyWhatItsListCouldShow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := NewLimiter(), &server{latency: 100 * time.Millisecond}
		s.stall(l, Write, "ended")
		s.resume()
		var checks sync.WaitGroup
		for range 2 {
			checks.Go(func() { l.Check(t.Context(), s.list) })
		}
		synctest.Wait()
		s.stall(l, Write, "later")
		checks.Wait()
		time.Sleep(dbconn.MinSilence)
		if l.Allows(Write, "later") || !l.Allows(Write, "ended") {
			t.Error("the checks have freed the wrong slots")
		}
		if n := s.fill(l, Write); n != shared-1 {
			t.Errorf("%d slots are free, want %d", n, shared-1)
		}
	})
}

// An old primary may go on showing its stalled statements.
func TestConnectionsAreReplacedDuringAStall(t *testing.T) {
	for stalled, interval := range map[int]time.Duration{1: replaceInterval, shared: replaceIntervalIfFull} {
		synctest.Test(t, func(t *testing.T) {
			l, s := NewLimiter(), new(server)
			for range stalled {
				s.stall(l, Write, "")
			}
			replaced := 0
			for range time.Minute / renewalCheckInterval {
				time.Sleep(renewalCheckInterval)
				if l.Check(t.Context(), s.list) {
					replaced++
				}
			}
			if want := int(time.Minute / interval); replaced != want {
				t.Errorf("with %d sessions: replaced %d times in a minute, want %d", stalled, replaced, want)
			}
		})
	}
}

func TestStalledFollowsSlowWritesAndOrphanedSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := NewLimiter(), new(server)
		expect := func(after time.Duration, want bool, when string) {
			t.Helper()
			time.Sleep(after)
			if got := l.Stalled(time.Minute); got != want {
				t.Errorf("%s: got %v", when, got)
			}
		}
		slot, _ := l.Take(Write, "")
		expect(time.Second, false, "while it waits for a connection")
		l.BeginWrite(slot)
		expect(time.Millisecond, false, "just after a write was sent")
		expect(time.Second, true, "while a write is slow")
		l.EndWrite(slot)
		expect(time.Second, true, "just after a slow write")
		expect(slowFor, false, "long after a slow write")
		s.stall(l, Write, "")
		expect(slowFor, true, "with an orphaned session")
		expect(time.Minute, false, "long after the session was seen")
		l.Check(t.Context(), s.list)
		expect(0, true, "after a check has found it")
	})
}

// Any caller that is cancelled orphans a read.
func TestOrphanedReadIsNoStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := NewLimiter(), new(server)
		s.stall(l, Write, "")
		time.Sleep(time.Hour)
		s.stall(l, Read, "")
		if l.Stalled(time.Minute) {
			t.Error("a read counts as a stall, or has revived one that is an hour old")
		}
	})
}

func TestCheckClosesConnectionsOnlyAfterSilence(t *testing.T) {
	const brief, long = dbconn.MinSilence / 2, dbconn.MinSilence * 2
	for _, c := range []struct {
		name                string
		cancelled, deadline time.Duration
		want                bool
	}{
		{"cancelled early", brief, time.Hour, false},
		{"cancelled before the check's timeout", long, time.Hour, false},
		{"a short deadline", time.Hour, brief, false},
		{"a long deadline", time.Hour, long, true},
		{"the check's timeout", time.Hour, time.Hour, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, s := NewLimiter(), &server{latency: time.Minute}
			s.stall(l, Write, "")
			l.Check(t.Context(), s.list) // The next one gets 1.5 s.
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			defer time.AfterFunc(c.cancelled, cancel).Stop()
			if reconnect := l.Check(ctx, s.list); reconnect != c.want {
				t.Errorf("%s: the check returns %v", c.name, reconnect)
			}
		})
	}
}
