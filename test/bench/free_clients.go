package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/driver"
)

// This file has the clients of the benchmark of a free lock, and the table that compares them.

const (
	pawlAsync      = "pawl/AsyncUnlock, an option"
	plainTable     = "table"           // with as many connections as pawl
	unflushedTable = "table/unflushed" // the same, but its DELETE is as durable as pawl's release on PostgreSQL
)

// freeClients are the clients of that benchmark, by backend.
var freeClients = map[string][]string{
	"redis":     {"pawl", pawlGoRedis, pawlAsync, "rueidislock", "bsm/redislock", "redsync"},
	"redlock":   {"pawl", pawlGoRedis, pawlAsync, "redsync"},
	"postgres":  {"pawl", pawlAsync, plainTable, unflushedTable, "pg_advisory_lock"},
	"mariadb":   {"pawl", pawlAsync, plainTable, "GET_LOCK"},
	"mysql-8.4": {"pawl", pawlAsync, plainTable, "GET_LOCK"},
	"etcd":      {"pawl", pawlAsync, "concurrency.Mutex"},
	"zk":        {"pawl", pawlAsync, withoutContext},
}

// sessionLocks write nothing to disk, and need a connection for each holder. No ratio refers to them.
var sessionLocks = []string{"pg_advisory_lock", "GET_LOCK"}

// A freeClient calls a function under a lock.
type freeClient struct {
	do            func(ctx context.Context, name string, f func(context.Context) error) error
	close         func() error
	awaitReleases func() error // nil if do waits for its release
}

// A freeOpener connects a new client for that many callers.
type freeOpener func(ctx context.Context, callers int) (*freeClient, error)

// openFree connects a client. On SQL, pawl and the tables get a pool of that many connections.
func openFree(ctx context.Context, b *backend, client string, callers, connections int) (*freeClient, error) {
	switch client {
	case pawlGoRedis:
		d, closeLibrary := goRedisDriver(b.urlFor(client))
		c := freePawl(d, pawl.Options{})
		closePawl := c.close
		c.close = func() error {
			defer closeLibrary()
			return closePawl()
		}
		return c, nil
	case "pawl", pawlAsync:
		d, err := openWithPool(ctx, b, connections)
		if err != nil {
			return nil, err
		}
		if client == pawlAsync {
			return freeAsyncPawl(d), nil
		}
		return freePawl(d, pawl.Options{}), nil
	}

	open := openers[client]
	if client == plainTable || client == unflushedTable {
		open = sqlTable{connections: connections, skipsFlush: client == unflushedTable}.open
	}
	s, err := open(ctx, b.urlFor(client), bench.Case{Kind: bench.Cycles, Goroutines: callers, Processes: 1, Own: true})
	if err != nil {
		return nil, err
	}
	return freePeer(s), nil
}

func openWithPool(ctx context.Context, b *backend, connections int) (driver.Driver, error) {
	if b.dsn == "" {
		return openDriver(ctx, b.url)
	}
	u, err := url.Parse(b.url)
	if err != nil {
		return nil, errors.New("the URL cannot be read")
	}
	query := u.Query()
	query.Set("pool_max_conns", strconv.Itoa(connections))
	u.RawQuery = query.Encode()
	return openDriver(ctx, u.String())
}

func freePawl(d driver.Driver, opts pawl.Options) *freeClient {
	opts.TTL = ttl
	locks := pawl.New(d).With(opts)
	return &freeClient{
		do: func(ctx context.Context, name string, f func(context.Context) error) error {
			return locks.Mutex(name).Do(ctx, f)
		},
		close: locks.Close,
	}
}

// freeAsyncPawl follows the releases by their events. To time Close instead would add its other work, which takes up to a
// second on etcd.
func freeAsyncPawl(d driver.Driver) *freeClient {
	var leases sync.WaitGroup
	var failure atomic.Value // the first error of a release
	c := freePawl(d, pawl.Options{AsyncUnlock: true, OnEvent: func(e pawl.Event) {
		switch e.Op {
		case pawl.Acquired:
			leases.Add(1)
		case pawl.Released, pawl.Lost:
			if e.Err != nil {
				failure.CompareAndSwap(nil, fmt.Errorf("a release: %w", e.Err))
			}
			leases.Done()
		}
	}})
	c.awaitReleases = func() error {
		leases.Wait()
		err, _ := failure.Load().(error)
		return err
	}
	return c
}

func freePeer(s *bench.Session) *freeClient {
	return &freeClient{
		do: func(ctx context.Context, name string, f func(context.Context) error) error {
			l, err := s.Lock(ctx, name)
			if err != nil {
				return err
			}
			return errors.Join(f(ctx), l.Unlock())
		},
		close: s.Close,
	}
}

// freeTable returns the table of one link, or "" if that was not measured.
func (r *report) freeTable(link string) string {
	t := newTable("backend", "client", "1 caller", "16 callers", "256 callers")
	headers := t.Len()
	for _, g := range r.free {
		for _, names := range freeNames {
			title := g.backend.title
			if names != namesNew {
				title += ", " + names + " names"
			}
			t.addGroup(title, g.clients, func(client string, i int) figure {
				return freeFigure(g.rates[freeCase{names, link, freeCallers[i]}], client)
			})
		}
	}
	if t.Len() == headers {
		return ""
	}
	return t.String()
}

// freeFigure shows a client's median rate, and its ratios to the fastest peer in the same rounds.
func freeFigure(rates map[string][]float64, client string) figure {
	if rates[client] == nil {
		return noFigure
	}
	f := rateFigure(medianOf(rates[client]), true)
	f.ranked = client != pawlAsync // The peers wait for their releases.

	peer := fastestPeer(rates)
	if peer == "" || peer == client {
		return f
	}
	var ratios []float64
	for round, rate := range rates[client] {
		ratios = append(ratios, rate/rates[peer][round])
	}
	f.text += fmt.Sprintf(" = %.2f× (%.2f–%.2f)", medianOf(ratios), slices.Min(ratios), slices.Max(ratios))
	return f
}

// fastestPeer returns the peer with the highest median, or "" if there is none. To choose one in each round would favour
// the peers by their noise.
func fastestPeer(rates map[string][]float64) (fastest string) {
	for _, client := range slices.Sorted(maps.Keys(rates)) {
		isPeer := !isPawl(client) && !slices.Contains(sessionLocks, client)
		if isPeer && (fastest == "" || medianOf(rates[client]) > medianOf(rates[fastest])) {
			fastest = client
		}
	}
	return fastest
}

// medianOf is median for values that must keep their order.
func medianOf(values []float64) float64 { return median(slices.Clone(values)) }
