package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/loadworker"
)

// client is one client, in a process of its own.
type client struct {
	openers map[string]Opener
	conn    *loadworker.Conn
	session *Session
	c       Case

	held    []Unlocker
	keys    []string           // of what is held next
	spare   []Unlocker         // preallocated for those leases
	cancel  context.CancelFunc // of those who wait
	waiting sync.WaitGroup
}

// Worker makes this process one that a Plan's Worker command starts: it serves the requests on in, until in ends. It
// returns when the process should exit.
func Worker(in io.Reader, out io.Writer, openers map[string]Opener) {
	w := &client{openers: openers, conn: loadworker.NewConn(in, out)}
	for {
		var o request
		if w.conn.Receive(&o) != nil {
			return
		}
		a, err := w.do(o)
		if err != nil {
			a.Err, a.None = err.Error(), errors.Is(err, ErrNone)
		}
		w.conn.Send(a)
	}
}

func (w *client) do(o request) (a response, err error) {
	// Some clients release a lock when the context of its acquisition ends: it ends only when the time is over.
	ctx, stop := context.WithCancel(context.Background())
	limit := time.AfterFunc(o.Timeout+o.For, stop)
	defer limit.Stop()
	switch o.Op {
	case "open":
		return a, w.open(ctx, o)
	case "prime": // lock and unlock each key once
		err = w.prime(ctx, o)
	case "run":
		a.Cycle, err = w.run(o)
	case "lock": // and keep it
		var u Unlocker
		if u, err = w.session.Lock(ctx, o.Key); err == nil {
			a.At = now()
			w.held = append(w.held, u)
		}
	case "unlock": // the last one
		u := w.held[len(w.held)-1]
		w.held = w.held[:len(w.held)-1]
		a.At = now()
		err = u.Unlock()
	case "keys": // for many: the caller's own memory must not count as the cost of a lease
		w.keys, w.spare = make([]string, o.N), make([]Unlocker, o.N)
		for i := range w.keys {
			w.keys[i] = o.Key + ":" + strconv.Itoa(i)
		}
	case "hold": // many
		err = w.hold(ctx, o)
	case "wait":
		err = w.wait(ctx, o)
	case "usage":
		s := w.sampleIdle(o.For)
		a.Stat = &s
	case "leave": // the waiters, and what is held
		w.leave()
	default:
		err = fmt.Errorf("unknown request %q", o.Op)
	}
	return a, err
}

// open connects, and acquires one lock to complete lazy initialization.
func (w *client) open(ctx context.Context, o request) error {
	open := w.openers[o.Client]
	if open == nil {
		return fmt.Errorf("no client is called %q", o.Client)
	}
	s, err := open(ctx, o.URL, o.Case)
	if err != nil {
		return err
	}
	w.session, w.c = s, o.Case
	if s.Batch != nil {
		return s.Batch(ctx, []string{o.Key})
	}
	if o.Case.Reads > 0 && s.Read == nil || o.Case.Permits > 0 && s.Permit == nil {
		return ErrNone
	}
	u, err := s.Lock(ctx, o.Key)
	if err != nil {
		return err
	}
	return u.Unlock()
}

// prime uses all keys of a run once.
func (w *client) prime(ctx context.Context, o request) error {
	step := w.step(o)
	if w.session.Batch != nil {
		_, err := step(ctx, 0, 0)
		return err
	}
	var failed atomic.Pointer[error]
	var wg sync.WaitGroup
	for i := range o.N {
		wg.Go(func() {
			if _, err := step(ctx, i, 0); err != nil {
				failed.CompareAndSwap(nil, &err)
			}
		})
	}
	wg.Wait()
	if e := failed.Load(); e != nil {
		return *e
	}
	return nil
}

// hold acquires N leases, from 64 goroutines.
func (w *client) hold(ctx context.Context, o request) error {
	keys, got := w.keys, w.spare // which stay, as they were when the heap was measured
	var failed atomic.Pointer[error]
	var wg sync.WaitGroup
	for g := range 64 {
		wg.Go(func() {
			for i := g; i < len(keys); i += 64 {
				u, err := w.session.Lock(ctx, keys[i])
				if err != nil {
					failed.CompareAndSwap(nil, &err)
					return
				}
				got[i] = u
			}
		})
	}
	wg.Wait()
	w.held = slices.DeleteFunc(got, func(u Unlocker) bool { return u == nil })
	if e := failed.Load(); e != nil {
		return *e
	}
	return nil
}

// wait starts N goroutines that wait for a key that somebody else holds.
func (w *client) wait(limit context.Context, o request) error {
	ctx, cancel := context.WithCancel(context.Background())
	w.cancel = cancel
	failed := make(chan error, o.N)
	for range o.N {
		w.waiting.Go(func() {
			u, err := w.session.Lock(ctx, o.Key)
			switch {
			case err == nil:
				failed <- errors.New("a waiter got a lock that is held")
				u.Unlock()
			case ctx.Err() == nil:
				failed <- err
			}
		})
	}
	select { // a client that cannot have so many waiters says so soon
	case err := <-failed:
		return err
	case <-limit.Done():
	case <-time.After(o.For):
	}
	return nil
}

func (w *client) leave() {
	if w.cancel != nil {
		w.cancel()
	}
	var wg sync.WaitGroup
	for g := range min(64, len(w.held)) {
		wg.Go(func() {
			for i := g; i < len(w.held); i += 64 {
				w.held[i].Unlock()
			}
		})
	}
	wg.Wait()
	w.held = nil
}

// sampleIdle samples the resource usage for d.
func (w *client) sampleIdle(d time.Duration) idleUsage {
	s := idleUsage{CPU: cpu(), Calls: w.calls()}
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	s.Heap, s.Stack = int64(m.HeapAlloc), int64(m.StackInuse)
	samples := []int{runtime.NumGoroutine()}
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
		samples = append(samples, runtime.NumGoroutine())
	}
	slices.Sort(samples)
	s.Goroutines = samples[len(samples)/2]
	return s
}

func (w *client) calls() int64 {
	if w.session.Calls == nil {
		return -1
	}
	return w.session.Calls()
}
