package plain_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/plain"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// waiter is a waiter that was refused, and what it was notified.
type waiter struct {
	t     testing.TB
	p     *plain.Driver
	r     driver.Request
	place driver.Place
	told  chan driver.Signal
}

var ids struct {
	sync.Mutex
	n int
}

func request(name string) driver.Request {
	ids.Lock()
	defer ids.Unlock()
	ids.n++
	return driver.Request{Notify: func(driver.Signal) {},
		Hold: driver.Hold{Kind: driver.Exclusive, Name: name, Permits: 1,
			ID: fmt.Sprintf("6a3b1f5e-0000-4000-8000-00000000abcd:%d", ids.n), TTL: time.Minute}}
}

func wait(t testing.TB, p *plain.Driver, name string) *waiter {
	t.Helper()
	w := &waiter{t: t, p: p, r: request(name), told: make(chan driver.Signal, 100)}
	w.r.Wait = true
	w.r.Notify = func(s driver.Signal) {
		select {
		case w.told <- s:
		default:
		}
	}
	var err error
	if w.place, err = p.Enter(t.Context(), w.r); err != nil {
		t.Fatal(err)
	}
	if _, err := w.place.Try(t.Context(), 1); err == nil {
		t.Fatalf("VIOLATION: %s was free", name)
	}
	t.Cleanup(func() { w.leave() })
	return w
}

func (w *waiter) leave() { w.place.Leave(w.t.Context()) }

func (w *waiter) mustBeNotified(why string) {
	w.t.Helper()
	select {
	case <-w.told:
	case <-time.After(time.Minute):
		w.t.Fatalf("the waiter was not notified: %s", why)
	}
}

// mustGet lets the waiter try each time it is notified, until it gets the name, and release it. As a client does, it tries
// again by itself when Redis fails.
func (w *waiter) mustGet(why string) {
	w.t.Helper()
	w.mustBeNotified(why)
	for end := time.Now().Add(time.Minute); ; {
		g, err := w.place.Try(w.t.Context(), 1)
		switch {
		case err == nil:
			w.r.Hold.Token = g.Token
			if err := w.p.Release(w.t.Context(), w.r.Hold, driver.End{}); err != nil {
				w.t.Errorf("Release: %v", err)
			}
			return
		case errors.Is(err, driver.ErrHeld):
			w.mustBeNotified(why)
		case time.Now().After(end):
			w.t.Fatalf("%s, and the waiter does not get in: %v", why, err)
		default:
			time.Sleep(20 * time.Millisecond)
		}
	}
}

// calls is how often the server carried a command out.
func calls(s *redistest.Server, command string) int {
	_, rest, _ := strings.Cut(s.Do("INFO", "commandstats"), "cmdstat_"+command+":calls=")
	n := 0
	fmt.Sscanf(rest, "%d", &n)
	return n
}

// pawl's waiters learn of pawl's releases at once, and soon of those of others: a release, an expiry, a deletion.
func TestWake(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	a, b := open(t, s.URL, nil), open(t, s.URL, nil)
	r := request("ours")
	place, err := a.Enter(t.Context(), r)
	if err == nil {
		_, err = place.Try(t.Context(), 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	w := wait(t, b, "ours")
	if err := a.Release(t.Context(), r.Hold, driver.End{}); err != nil {
		t.Fatal(err)
	}
	w.mustGet("it was released")
	for how, end := range map[string]func(name string){
		"deleted": func(name string) { s.Do("DEL", name) },
		"ran out": func(name string) { s.Do("PEXPIRE", name, "30") },
		"flushed": func(string) { s.Do("FLUSHALL") },
	} {
		s.Do("SET", how, "theirs", "PX", "60000")
		got := make(chan error, 1)
		go func() { got <- pawl.New(b).Mutex(how).Do(t.Context(), func(context.Context) error { return nil }) }()
		time.Sleep(100 * time.Millisecond)
		end(how)
		select {
		case err := <-got:
			if err != nil {
				t.Errorf("%s: %v", how, err)
			}
		case <-time.After(5 * time.Second):
			t.Errorf("%s: the waiter sleeps on", how)
		}
	}
}

// When all is free and closed, nothing is left.
func TestNothingIsLeft(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	d := open(t, s.URL, nil)
	for i := range 5 {
		if err := pawl.New(d).Mutex(fmt.Sprint(i)).Do(t.Context(),
			func(context.Context) error { return nil }); err != nil {
			t.Error(err)
		}
	}
	d.Close()
	keys, err := s.Command("KEYS", "*")
	if left, err2 := keys.AsStrSlice(); err != nil || err2 != nil || len(left) > 0 {
		t.Errorf("left are %q, %v", left, err)
	}
}
