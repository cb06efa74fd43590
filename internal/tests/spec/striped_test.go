package spec

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// Two processes sell from the same parts: nothing is sold twice, and many parts are worked on at once.
func TestStripedSale(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		const parts, items, buyers = 8, 100, 300
		other := pawl.New(backend.Share())
		defer other.Close()
		var mu sync.Mutex
		var stock [parts]int
		for i := range items {
			stock[i%parts]++
		}
		inside, most, sold := 0, 0, 0
		start := time.Now()
		var wg sync.WaitGroup
		for b := range buyers {
			wg.Go(func() {
				s := []*pawl.Client{locks, other}[b%2].Striped("phones", parts)
				found, err := s.Any(t.Context(), s.Of(fmt.Sprint(b)), func(ctx context.Context, i int) (bool, error) {
					mu.Lock()
					left := stock[i]
					inside++
					most = max(most, inside)
					mu.Unlock()
					if left > 0 {
						time.Sleep(time.Millisecond)
					}
					mu.Lock()
					defer mu.Unlock()
					inside--
					if left == 0 {
						return false, nil
					}
					stock[i] = left - 1
					sold++
					return true, nil
				})
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					t.Error(err)
				}
				if !found && sold != items {
					t.Errorf("a buyer was turned away when %d of %d were sold", sold, items)
				}
			})
		}
		wg.Wait()
		wantSafe(t, "sold", sold, items)
		wantSafe(t, "the most at once", most, parts)
		if d := time.Since(start); d > items*time.Millisecond/2 {
			t.Errorf("the sale took %v, hardly less than one after the other", d)
		}
	})
}

func TestStripedSegmentsAndTheirVisits(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		ctx := t.Context()
		other := pawl.New(backend.Share())
		defer other.Close()
		s := locks.Striped("s", 4)
		want(t, "segments", s.Len(), 4)
		var order []int
		no := func(_ context.Context, i int) (bool, error) { order = append(order, i); return false, nil }
		visits := func() string { v := fmt.Sprint(order); order = nil; return v }

		found, err := s.Any(ctx, 6, no)
		want(t, "nobody found", found, false)
		want(t, "and that is no error", err, error(nil))
		want(t, "around from 6", visits(), "[2 3 0 1]")
		s.Any(ctx, -1, no)
		want(t, "around from -1", visits(), "[3 0 1 2]")
		want(t, "each", s.Each(ctx, func(ctx context.Context, i int) error { _, err := no(ctx, i); return err }),
			error(nil))
		want(t, "each in order", visits(), "[0 1 2 3]")
		found, _ = s.Any(ctx, 1, func(ctx context.Context, i int) (bool, error) { no(ctx, i); return i == 2, nil })
		want(t, "found in 2", found, true)
		want(t, "and stopped", visits(), "[1 2]")

		// Segment 1 is held in another process, 2 in this one: Try passes over them and says so, Any comes back to
		// them.
		l1, _ := other.Striped("s", 9).Segment(1).Lock(ctx)
		l2, _ := s.Segment(2).Lock(ctx)
		found, err = s.TryAny(ctx, 1, no)
		wantIs(t, err, pawl.ErrHeld)
		want(t, "not found", found, false)
		want(t, "tried", visits(), "[3 0]")
		ended := make(chan error)
		go func() {
			_, err := s.Any(ctx, 1, no)
			ended <- err
		}()
		time.Sleep(time.Minute)
		l2.Unlock()
		synctest.Wait()
		wantSafe(t, "while 1 is held", visits(), "[3 0]")
		l1.Unlock()
		want(t, "Any after all", <-ended, error(nil))
		want(t, "then the others", visits(), "[1 2]")

		// What ends it: the error of fn, a lost lease, a wait, a broken backend.
		bad := errors.New("bad")
		_, err = s.Any(ctx, 0, func(ctx context.Context, i int) (bool, error) { no(ctx, i); return false, bad })
		want(t, "fn's error", err, bad)
		want(t, "first only", visits(), "[0]")
		want(t, "fn's error of Each", s.Each(ctx, func(ctx context.Context, i int) error { no(ctx, i); return bad }),
			bad)
		visits()
		found, err = s.Any(ctx, 3, func(ctx context.Context, i int) (bool, error) {
			backend.Expire(pawl.FromContext(ctx, "s#003").Name())
			<-ctx.Done()
			return true, nil
		})
		wantIs(t, err, pawl.ErrLost)
		want(t, "what fn said of a lost segment", found, true)
		l1, _ = other.Striped("s", 4).Segment(1).Lock(ctx)
		quick := locks.With(pawl.Options{Wait: 3 * time.Second})
		start := time.Now()
		_, err = quick.Striped("s", 4).Any(ctx, 0, no)
		wantIs(t, err, pawl.ErrHeld, context.DeadlineExceeded)
		want(t, "waited", time.Since(start), 3*time.Second)
		short, stop := context.WithTimeout(ctx, time.Second)
		defer stop()
		_, err = s.Any(short, 0, no)
		wantIs(t, err, pawl.ErrHeld, context.DeadlineExceeded)
		l1.Unlock()
		visits()
		backend.Break(errors.New("connection refused"))
		_, err = s.TryAny(ctx, 0, no)
		want(t, "a broken store is not busy", err != nil && !errors.Is(err, pawl.ErrHeld), true)
		backend.Break(nil)
		wantSafe(t, "and fn did not run", visits(), "[]")

		// Several segments at once, in the order of everybody.
		ls, err := pawl.All(s.Segment(3), s.Segment(0)).Lock(ctx)
		want(t, "two segments", err, error(nil))
		ls.Unlock()

		for _, bad := range []*pawl.Striped{locks.Striped("s", 0), locks.Striped("s", -1), locks.Striped("s", 1001),
			locks.Striped("", 3), {}} {
			_, err := bad.Any(ctx, 5, no)
			wantIs(t, err, pawl.ErrInvalid)
			_, err = bad.TryAny(ctx, 5, no)
			wantIs(t, err, pawl.ErrInvalid)
			wantIs(t, bad.Each(ctx, func(ctx context.Context, i int) error { no(ctx, i); return nil }), pawl.ErrInvalid)
			_ = bad.Of("key")
		}
		for _, i := range []int{-1, 4} {
			_, err := s.Segment(i).TryLock(ctx)
			wantIs(t, err, pawl.ErrInvalid)
		}
		_, err = locks.Striped(strings.Repeat("x", 4093), 2).Segment(0).TryLock(ctx)
		wantIs(t, err, pawl.ErrInvalid)
		wantSafe(t, "fn never ran", visits(), "[]")
	})
}

func TestStripedNamesEachMistake(t *testing.T) {
	bubble(t, func(t *testing.T, _ *memlock.Driver, locks *pawl.Client) {
		for _, c := range []struct {
			name              string
			segments, segment int
			text              string
		}{
			{"", 4, 0, "the name is empty"},
			{"s", 0, 0, `"s": 0 segments are too few: use 1 to 1000`},
			{"s", 1001, 0, `"s": 1001 segments are too many: use 1 to 1000`},
			{"s", 4, -1, `"s": there is no segment -1: use 0 to 3`},
			{"s", 4, 4, `"s": there is no segment 4: use 0 to 3`},
		} {
			err := locks.Striped(c.name, c.segments).Segment(c.segment).TryDo(t.Context(), nothing)
			wantIs(t, err, pawl.ErrInvalid)
			wantText(t, err, c.text)
		}
	})
}

// The segment of a key must be the same in every process and every version: these are those of FNV-1a.
func TestStripedOf(t *testing.T) {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	for key, exp := range map[string][3]int{"": {0, 5, 37}, "a": {0, 4, 96}, "buyer 17": {0, 4, 32}} {
		for k, n := range []int{1, 8, 100} {
			want(t, fmt.Sprintf("segment of %q of %d", key, n), locks.Striped("x", n).Of(key), exp[k])
		}
	}
	var count [8]int
	for i := range 8000 {
		count[locks.Striped("x", 8).Of(fmt.Sprint("buyer ", i))]++
	}
	for i, n := range count {
		if n < 800 || n > 1200 {
			t.Errorf("%d of 8000 keys belong to segment %d of 8", n, i)
		}
	}
}

// The time of the function is not blamed on the backend, whether the wait ends before or during the next request.
func TestAnyIsErrHeldIfItsFunctionUsesUpTheWait(t *testing.T) {
	for _, work := range []time.Duration{2 * time.Second, 750 * time.Millisecond} {
		inWorld(t, func(t *world) {
			a, wire := t.process(pawl.Options{Wait: time.Second})
			b, _ := t.process()
			wire.all("Try", fault{After: 200 * time.Millisecond})
			first := t.must(b.Striped("s", 3).Segment(0))
			second := t.must(b.Striped("s", 3).Segment(1))
			_, err := a.Striped("s", 3).Any(t.Context(), 0, func(context.Context, int) (bool, error) {
				first.Unlock()
				second.Unlock()
				time.Sleep(work)
				return false, nil
			})
			wantIs(t, err, pawl.ErrHeld, errDeadline)
		})
	}
}
