package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// This file applies a typeLoad to the clients that are written in Go.

const (
	firstCalls          = 5  // of a new client, on a mutex of its own, before a load
	advisoryConnections = 16 // of each client, for each mode
)

// A typeClient stands for one process.
type typeClient struct {
	// do calls work under the lock. It returns pawl.ErrHeld if the lock was not granted.
	do    func(ctx context.Context, name string, mode lockMode, work func()) error
	close func() error
}

// apply applies the load to new clients and a new name.
func (l typeLoad) apply(ctx context.Context, open func() (*typeClient, error)) ([]typeCall, error) {
	var clients []*typeClient
	defer func() {
		inParallel(len(clients), func(i int) error { return clients[i].close() })
	}()
	for range l.clients {
		client, err := open()
		if err != nil {
			return nil, err
		}
		clients = append(clients, client)
	}

	name := newName()
	arrivals := l.arrivals()
	calls := make([]typeCall, len(arrivals))

	var callers sync.WaitGroup
	start := time.Now()
	for i, a := range arrivals {
		if ctx.Err() != nil {
			break
		}
		time.Sleep(time.Until(start.Add(a.at)))
		callers.Go(func() { calls[i] = l.call(ctx, clients[a.client], name, a.mode, start) })
	}
	callers.Wait()

	return calls, ctx.Err()
}

func (l typeLoad) call(ctx context.Context, client *typeClient, name string, mode lockMode, start time.Time) typeCall {
	ctx, cancel := context.WithTimeout(ctx, l.deadline())
	defer cancel()

	c := typeCall{mode: mode, began: time.Since(start)}
	err := client.do(ctx, name, mode, func() {
		c.acquired = time.Since(start)
		time.Sleep(l.work)
		c.finished = time.Since(start)
	})
	if err != nil && !errors.Is(err, pawl.ErrHeld) {
		c.failure = err.Error()
	}
	return c
}

func (l typeLoad) openPawl(ctx context.Context, url string) (*typeClient, error) {
	d, err := openDriver(ctx, url)
	if err != nil {
		return nil, err
	}
	locks := pawl.New(d)

	own := locks.Mutex(newName())
	for range firstCalls {
		err := own.Do(ctx, func(context.Context) error { return nil })
		if err != nil {
			return nil, errors.Join(err, locks.Close())
		}
	}

	return l.overPawl(locks), nil
}

func (l typeLoad) overPawl(locks *pawl.Client) *typeClient {
	do := func(ctx context.Context, name string, mode lockMode, work func()) error {
		fn := func(context.Context) error {
			work()
			return nil
		}

		switch mode {
		case modePermit:
			return locks.Semaphore(name, l.permits).Do(ctx, fn)
		case modeTryPermit:
			return locks.Semaphore(name, l.permits).TryDo(ctx, fn)
		case modeRead:
			return locks.RWMutex(name).RLocker().Do(ctx, fn)
		case modeWrite:
			return locks.RWMutex(name).Do(ctx, fn)
		default:
			return locks.FairMutex(name).Do(ctx, fn)
		}
	}
	return &typeClient{do: do, close: locks.Close}
}

// advisoryClient has a pool of connections for each mode.
type advisoryClient map[lockMode]*bench.Session

// openAdvisory limits its pools even for a crowd, because PostgreSQL is far slower when 1,000 sessions wait for one lock.
func (l typeLoad) openAdvisory(ctx context.Context, url string) (*typeClient, error) {
	pool := bench.Case{Kind: bench.Cycles, Goroutines: advisoryConnections}
	client := advisoryClient{}
	for _, mode := range l.modes() {
		open := openAdvisory
		if mode == modeRead {
			open = openSharedAdvisory
		}

		session, err := open(ctx, url, pool)
		if err != nil {
			return nil, errors.Join(err, client.close())
		}
		client[mode] = session

		// These calls are concurrent, because each connection prepares its own statements.
		for range firstCalls {
			err := inParallel(pool.Goroutines, func(int) error { return lockAndUnlock(ctx, session, newName()) })
			if err != nil {
				return nil, errors.Join(err, client.close())
			}
		}
	}

	return &typeClient{do: client.do, close: client.close}, nil
}

func openSharedAdvisory(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	return openSessionLock(ctx, url, c, "SELECT 1 FROM (SELECT pg_advisory_lock_shared(hashtextextended($1, 0))) AS l",
		"SELECT pg_advisory_unlock_shared(hashtextextended($1, 0))::int")
}

func (c advisoryClient) do(ctx context.Context, name string, mode lockMode, work func()) error {
	held, err := c[mode].Lock(ctx, name)
	if errors.Is(err, context.DeadlineExceeded) {
		return pawl.ErrHeld
	}
	if err != nil {
		return err
	}

	work()
	return held.Unlock()
}

func (c advisoryClient) close() (err error) {
	for _, session := range c {
		err = errors.Join(err, session.Close())
	}
	return err
}
