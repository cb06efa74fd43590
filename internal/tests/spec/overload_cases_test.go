package spec

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
)

// These tests show, by the order in which a few callers are served, what the special cases of the overload policy do.

// holdFor acquires a free lock, and releases it after d.
func (t *world) holdFor(k pawl.Locker, d time.Duration) {
	l := t.must(k)
	time.AfterFunc(d, func() { l.Unlock() })
}

// comeTooLate makes k reach a caller too late. It takes a second.
func (t *world) comeTooLate(k pawl.Locker) {
	t.holdFor(k, 800*time.Millisecond)
	wantIs(t, withDeadline(sleepFor(time.Hour))(k), errCutShort)
}

// isOvertaken reports whether a caller of k that has a second is overtaken by a later caller of other, if the lock
// becomes free within the given time. Neither keeps the lock.
func (t *world) isOvertaken(k, other pawl.Locker, freeAfter time.Duration) bool {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	first := t.lock(ctx, k)
	time.Sleep(freeAfter - 50*time.Millisecond)
	second := t.lock(context.Background(), other)
	time.Sleep(time.Second)
	a := t.ended(first)
	a.l.Unlock()
	time.Sleep(time.Second)
	t.got(second).Unlock()
	return a.err != nil
}

func TestWhatBeginsAnOverload(t *testing.T) {
	const ms = time.Millisecond
	timed, cancelled := withDeadline(sleepFor(time.Hour)), withCancellation(sleepFor(time.Hour))
	overrun := func(k doer) error { return withDeadline(sleepFor(400 * ms))(ignoringContext(k)) }
	for name, c := range map[string]struct {
		freeAfter time.Duration
		callers   []request // They arrive in this order, and each has a second.
		overload  bool
	}{
		"a deadline after a long wait":                {800 * ms, []request{timed}, true},
		"a deadline after mostly working":             {300 * ms, []request{timed}, false},
		"work beyond its deadline":                    {800 * ms, []request{overrun}, false},
		"work beyond its deadline while others leave": {800 * ms, []request{overrun, timed}, true},
		"a cancellation":                              {800 * ms, []request{cancelled}, true},
		"a cancellation after a lease that was used":  {800 * ms, []request{withDeadline(finishWork), cancelled}, false},
		"a deadline after a lease that was used":      {800 * ms, []request{withDeadline(finishWork), timed}, true},
		"a cancellation just after Do has the lock":   {time.Second - ms/2, []request{cancelled}, true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *world) {
				client, _ := t.process()
				lock := client.Mutex("x")
				t.holdFor(lock, c.freeAfter)
				var callers sync.WaitGroup
				for _, request := range c.callers {
					callers.Go(func() { request(lock) })
					synctest.Wait()
				}
				callers.Wait()
				t.holdFor(lock, 900*ms)
				want(t, "a late waiter is overtaken", t.isOvertaken(lock, lock, 900*ms), c.overload)
			})
		})
	}
}

// A process that always yields gets no lease that could remind it of the overload.
func TestOverloadIsRememberedWhileWaitersYield(t *testing.T) {
	inWorld(t, func(t *world) {
		clients := t.replicas(2, 0)
		lock := clients[0].Mutex("x")
		t.comeTooLate(lock)
		time.Sleep(time.Minute) // The overload lasts for 64 s.
		t.holdFor(clients[1].Mutex("x"), 2*time.Second)
		wantIs(t, withDeadline(nothing)(lock), pawl.ErrHeld)
		time.Sleep(20 * time.Second)
		t.holdFor(lock, 900*time.Millisecond)
		want(t, "a late waiter is overtaken", t.isOvertaken(lock, lock, 900*time.Millisecond), true)
	})
}

// The waiter is late before it joins the backend's queue. Another process joins while the response is on its way.
func TestWaiterThatJoinsTheQueueLateKeepsItsPosition(t *testing.T) {
	inWorld(t, func(t *world) {
		client, wire := t.process()
		others := t.replicas(2, 0)
		t.comeTooLate(client.Mutex("x"))
		t.holdFor(others[0].Mutex("x"), 900*time.Millisecond)
		wire.next("Try", fault{Before: 700 * time.Millisecond, After: 170 * time.Millisecond})
		want(t, "it is overtaken", t.isOvertaken(client.Mutex("x"), others[1].Mutex("x"), 900*time.Millisecond), false)
	})
}

// The lease whose end shows the overload also frees the permit, so the next waiter becomes late as it is notified.
func TestNotifiedWaiterKeepsItsPosition(t *testing.T) {
	inWorld(t, func(t *world) {
		clients := t.replicas(2, time.Millisecond)
		lock := clients[0].Semaphore("x", 1)
		go t.comeTooLate(lock)
		time.Sleep(100 * time.Millisecond)
		want(t, "it is overtaken", t.isOvertaken(lock, clients[1].Semaphore("x", 1), 900*time.Millisecond), false)
	})
}
