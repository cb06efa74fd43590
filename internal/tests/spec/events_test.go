package spec

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
)

// They have the times and the error that the caller saw.
func TestEventsOfALeaseComeInOrder(t *testing.T) {
	inWorld(t, func(t *world) {
		var mu sync.Mutex
		var got []pawl.Event
		b, _ := t.process()
		a, wire := t.process(pawl.Options{Group: "job:{id}", TTL: 3 * time.Second, OnEvent: func(e pawl.Event) {
			mu.Lock()
			defer mu.Unlock()
			if e.Op != pawl.Renewed { // how many there are is not promised
				got = append(got, e)
			}
		}})
		held := t.must(b.Mutex("x"))
		_, err1 := a.Mutex("x").TryLock(t.Context())
		ch := t.lock(t.Context(), a.Mutex("x"))
		time.Sleep(2 * time.Second)
		held.Unlock()
		l1 := t.got(ch)
		time.Sleep(5 * time.Second)
		l1.Unlock()
		l1.Unlock()
		l2 := t.must(a.Mutex("x"))
		time.Sleep(time.Second)
		t.store.Expire("x")
		synctest.Wait() // a loss is reported in the background
		err2 := l2.Unlock()
		l3 := t.must(a.Mutex("x"))
		wire.all("Release", fault{Never: true})
		err3 := l3.Unlock()
		wire.heal()
		_, err4 := a.Mutex("").Lock(t.Context())
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		exp := []pawl.Event{
			{Op: pawl.Waiting},
			{Op: pawl.Failed, Err: err1},
			{Op: pawl.Waiting},
			{Op: pawl.Acquired, Token: l1.Token(), Took: 2 * time.Second},
			{Op: pawl.Released, Token: l1.Token(), Took: 5 * time.Second},
			{Op: pawl.Waiting},
			{Op: pawl.Acquired, Token: l2.Token()},
			{Op: pawl.Lost, Token: l2.Token(), Took: time.Second, Err: err2},
			{Op: pawl.Waiting},
			{Op: pawl.Acquired, Token: l3.Token()},
			{Op: pawl.Released, Token: l3.Token(), Err: err3},
		}
		for i := range exp {
			exp[i].Name, exp[i].Kind, exp[i].Group = "x", "exclusive", "job:{id}"
		}
		if !slices.Equal(got, exp) {
			t.Errorf("got\n%s\nwant\n%s", lines(got), lines(exp))
		}
		wantIs(t, err1, pawl.ErrHeld)
		wantIs(t, err2, pawl.ErrLost)
		wantIs(t, err3, pawl.ErrUnknown)
		wantIs(t, err4, pawl.ErrInvalid) // no event: nothing was asked for
	})
}

func lines(es []pawl.Event) (s string) {
	for _, e := range es {
		s += fmt.Sprintf("%+v\n", e)
	}
	return s
}

// The waiter is handed a lease at the instant at which its context ends.
func TestNoEventsOfALeaseThatNobodyGot(t *testing.T) {
	inWorld(t, func(t *world) {
		var mu sync.Mutex
		ops := map[pawl.Op]int{}
		a, _ := t.process(pawl.Options{Linger: time.Second, OnEvent: func(e pawl.Event) {
			mu.Lock()
			defer mu.Unlock()
			ops[e.Op]++
		}})
		for range 50 {
			l := t.must(a.Mutex("x"))
			ctx, cancel := context.WithCancel(t.Context())
			ch := t.lock(ctx, a.Mutex("x"))
			cancel()
			l.Unlock() // hands over unless the waiter was faster
			t.ended(ch).l.Unlock()
			time.Sleep(time.Millisecond)
		}
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		want(t, "released", ops[pawl.Released], ops[pawl.Acquired])
	})
}

func TestReleasedPrecedesTheNextAcquired(t *testing.T) {
	inWorld(t, func(t *world) {
		var mu sync.Mutex
		held, wrong := 0, 0
		a, _ := t.process(pawl.Options{OnEvent: func(e pawl.Event) {
			mu.Lock()
			defer mu.Unlock()
			switch e.Op {
			case pawl.Acquired:
				held++
			case pawl.Released:
				held--
			}
			if held < 0 || held > 1 {
				wrong++
			}
		}})
		var wg sync.WaitGroup
		for range 6 {
			wg.Go(func() {
				for range 100 {
					l, err := a.Mutex("x").Lock(t.Context())
					if err != nil {
						t.Error(err)
						return
					}
					l.Unlock()
				}
			})
		}
		wg.Wait()
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		want(t, "out of order", wrong, 0)
	})
}

// Counting leases by their events gives the right number, also with re-entry, Detach and Attach.
func TestEventsBalance(t *testing.T) {
	inWorld(t, func(t *world) {
		var mu sync.Mutex
		ops := map[pawl.Op]int{}
		count := pawl.Options{OnEvent: func(e pawl.Event) {
			mu.Lock()
			defer mu.Unlock()
			ops[e.Op]++
		}}
		a, _ := t.process(count)
		b, _ := t.process(count)
		l := t.must(a.Mutex("x"))
		inner, err := a.Mutex("x").Lock(l.Context(t.Context()))
		if err != nil {
			t.Fatal(err)
		}
		inner.Unlock()
		ticket, err := l.Detach()
		if err != nil {
			t.Fatal(err)
		}
		l, err = b.Attach(t.Context(), ticket)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		mu.Lock()
		want(t, "held", ops[pawl.Acquired]-ops[pawl.Released], 1)
		mu.Unlock()
		l.Unlock()
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		want(t, "acquired", ops[pawl.Acquired], 2)
		want(t, "released", ops[pawl.Released], 2)
	})
}

// It is reported as acquired, and then as lost.
func TestEventsOfALeaseLostOnArrival(t *testing.T) {
	for _, gaveUp := range []bool{false, true} {
		t.Run(map[bool]string{false: "taken", true: "given up"}[gaveUp], func(t *testing.T) {
			inWorld(t, func(t *world) {
				var mu sync.Mutex
				var ops []pawl.Op
				a, wire := t.process(pawl.Options{OnEvent: func(e pawl.Event) {
					mu.Lock()
					defer mu.Unlock()
					ops = append(ops, e.Op)
				}})
				wire.next("Try", fault{After: 10 * time.Millisecond})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				ch := make(chan answer, 1)
				go func() {
					l, err := a.Mutex("x").Lock(stubborn{t.Context(), ctx})
					ch <- answer{l, err}
				}()
				time.Sleep(5 * time.Millisecond)
				t.store.Expire("x")
				exp := []pawl.Op{pawl.Waiting, pawl.Acquired, pawl.Lost}
				if gaveUp {
					cancel()
					exp = []pawl.Op{pawl.Waiting, pawl.Failed}
				}
				time.Sleep(5 * time.Millisecond)
				t.ended(ch).l.Unlock()
				synctest.Wait()
				mu.Lock()
				defer mu.Unlock()
				if !slices.Equal(ops, exp) {
					t.Errorf("got %v, want %v", ops, exp)
				}
			})
		})
	}
}
