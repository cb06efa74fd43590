package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

const semaphoreLimit = 3

var (
	mu     sync.Mutex
	leases []*pawl.Lease
)

func keep(l *pawl.Lease, err error) (response, error) {
	if err != nil {
		return response{}, err
	}
	mu.Lock()
	defer mu.Unlock()
	leases = append(leases, l)
	return response{Lease: len(leases), Token: l.Token()}, nil
}

func leaseOf(q request) *pawl.Lease {
	mu.Lock()
	defer mu.Unlock()
	return leases[q.Lease-1]
}

func tokenIn(ctx context.Context, name string) int64 { return pawl.FromContext(ctx, name).Token() }

// acquire waits for at most q.Wait; without a Wait it tries once.
func acquire(ctx context.Context, q request) (*pawl.Lease, error) {
	c := locks.With(pawl.Options{MinHold: q.MinHold})
	if q.Wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.Wait)
		defer cancel()
	}
	var l pawl.Locker
	switch q.Kind {
	case "mutex":
		l = c.Mutex(q.Name)
	case "fair":
		l = c.FairMutex(q.Name)
	case "write":
		l = c.RWMutex(q.Name)
	case "read":
		l = c.RWMutex(q.Name).RLocker()
	case "semaphore":
		l = c.Semaphore(q.Name, semaphoreLimit).Weight(cmp.Or(q.Permits, semaphoreLimit))
	case "permit":
		l = c.Semaphore(q.Name, semaphoreLimit)
	case "stripe":
		s := c.Striped(q.Name, 64)
		l = s.Segment(s.Of("some key"))
	case "leader":
		return c.Election(q.Name).Campaign(ctx, q.Value)
	}
	if q.Wait > 0 {
		return l.Lock(ctx)
	}
	return l.TryLock(ctx)
}

func lock(ctx context.Context, q request) (response, error) { return keep(acquire(ctx, q)) }

func unlock(_ context.Context, q request) (response, error) { return response{}, leaseOf(q).Unlock() }

func check(_ context.Context, q request) (response, error) { return response{}, leaseOf(q).Err() }

func detach(_ context.Context, q request) (response, error) {
	ticket, err := leaseOf(q).Detach()
	return response{Value: ticket}, err
}

func attach(ctx context.Context, q request) (response, error) {
	return keep(locks.Attach(ctx, q.Value))
}

func inspect(ctx context.Context, q request) (response, error) {
	info, err := locks.Inspect(ctx, q.Name)
	return response{Info: info}, err
}

// list returns the first lock whose name begins with q.Name, if there is one.
func list(ctx context.Context, q request) (response, error) {
	for info, err := range locks.List(ctx, q.Name) {
		return response{Info: info}, err
	}
	return response{}, nil
}

func leader(ctx context.Context, q request) (response, error) {
	l, err := locks.Election(q.Name).Leader(ctx)
	return response{Value: string(l.Value), Token: l.Term}, err
}

func forceRelease(ctx context.Context, q request) (response, error) {
	info, err := locks.Inspect(ctx, q.Name)
	if err != nil {
		return response{}, err
	}
	if len(info.Holders) != 1 {
		return response{}, fmt.Errorf("%d holders", len(info.Holders))
	}
	return response{}, locks.Steal(ctx, q.Name, info.Holders[0])
}

// raise lifts the tokens of a mutex above q.Token.
func raise(ctx context.Context, q request) (response, error) {
	raiser, ok := backend.(driver.Raiser)
	if !ok {
		return response{}, errors.ErrUnsupported
	}
	l, err := locks.Mutex(q.Name).Lock(ctx)
	if err != nil {
		return response{}, err
	}
	h := driver.Hold{Kind: driver.Exclusive, Name: q.Name, ID: l.ID(), Token: l.Token(), Permits: 1, TTL: time.Minute}
	return response{}, errors.Join(raiser.Raise(ctx, h, q.Token), l.Unlock())
}

// contend has three goroutines acquire a lock five times each. While it holds the lock, each appends a line
// "enter KIND TOKEN" and a line "exit KIND TOKEN" to the file q.Value. One of the goroutines of a writer reads.
func contend(ctx context.Context, q request) (response, error) {
	history, err := os.OpenFile(q.Value, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return response{}, err
	}
	defer history.Close()
	errs := make([]error, 3)
	var wg sync.WaitGroup
	for i := range errs {
		q := q
		if q.Kind == "write" && i == 0 {
			q.Kind = "read"
		}
		wg.Go(func() {
			for n := 0; n < 5 && errs[i] == nil; n++ {
				var l *pawl.Lease
				if l, errs[i] = acquire(ctx, q); errs[i] != nil {
					return
				}
				fmt.Fprintln(history, "enter", q.Kind, l.Token())
				time.Sleep(3 * time.Millisecond)
				fmt.Fprintln(history, "exit", q.Kind, l.Token())
				errs[i] = l.Unlock()
				time.Sleep(3 * time.Millisecond) // lets the other process in
			}
		})
	}
	wg.Wait()
	return response{}, errors.Join(errs...)
}

// contendNames is contend for q.Permits names at once. The number of each is appended to q.Name and to q.Value.
func contendNames(ctx context.Context, q request) (response, error) {
	errs := make([]error, q.Permits)
	var wg sync.WaitGroup
	for i := range errs {
		one := request{Kind: q.Kind, Name: fmt.Sprint(q.Name, i), Value: fmt.Sprint(q.Value, i), Wait: q.Wait}
		wg.Go(func() { _, errs[i] = contend(ctx, one) })
	}
	wg.Wait()
	return response{}, errors.Join(errs...)
}
