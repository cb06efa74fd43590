package seckill

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// result is one strategy's line.
type result struct {
	Name         string  `json:"name"`
	Safe         bool    `json:"safe"`
	Sold         int     `json:"sold"`
	Oversold     int     `json:"oversold"`
	Duplicates   int     `json:"duplicates"`
	RefusedStale int     `json:"refused_stale"`
	Unsold       int     `json:"unsold"`
	BuyersPerS   float64 `json:"buyers_per_s"`
	P50          float64 `json:"p50_ms"`
	P99          float64 `json:"p99_ms"`
	Seconds      float64 `json:"seconds"`

	strategy strategy
	errors   int    // requests that failed and were repeated
	lastErr  string // of them
}

// run is one invocation.
type run struct {
	options          // its backend is never empty
	id      string   // in the names of its locks
	dir     string   // for its databases
	own     bool     // the backend is in dir
	server  *ledger  // the shop's database if the backend is a database server
	command []string // starts a server
	clicks  []click
}

// sale runs one strategy: a fresh database, fresh servers, all buyers; then it counts what the database has.
func (r *run) sale(ctx context.Context, st strategy, progress func(done, sold int)) (res result, err error) {
	db, at, leave, err := r.database(ctx, st)
	if err != nil {
		return res, err
	}
	defer leave()
	if err := db.fill(ctx, r.stock, max(st.parts, 1)); err != nil {
		return res, fmt.Errorf("fill the shop: %w", err)
	}
	var levels []int
	if st.pauses {
		levels = pauseLevels(r.stock)
	}
	c := newCrowd(levels)
	defer c.kill()
	for i := range r.servers {
		p, err := start(r.command, config{Server: i + 1, Strategy: st.name, Database: at, Backend: r.backend,
			Prefix: r.Prefix, Lock: r.lock(st.name), Pauses: levels})
		if err != nil {
			return res, err
		}
		c.servers = append(c.servers, p)
	}
	defer context.AfterFunc(ctx, func() {
		for _, p := range c.servers {
			p.Kill()
		}
	})()
	for _, p := range c.servers {
		if err := p.ready(); err != nil {
			return res, err
		}
	}
	began := time.Now()
	if err := c.buy(ctx, r.clicks, progress); err != nil {
		return res, err
	}
	took := time.Since(began)
	if err := c.quit(); err != nil {
		return res, err
	}
	n, err := db.count(ctx)
	if err != nil {
		return res, fmt.Errorf("count the orders: %w", err)
	}
	return result{
		Name: st.name, Safe: st.safe,
		Sold: n.orders, Oversold: max(0, n.orders-r.stock), Duplicates: n.orders - n.buyers, RefusedStale: n.refused,
		Unsold:     max(0, r.stock-n.orders),
		BuyersPerS: float64(r.buyers) / took.Seconds(),
		P50:        float64(c.latency.ValueAtQuantile(50)) / 1000, P99: float64(c.latency.ValueAtQuantile(99)) / 1000,
		Seconds:  took.Seconds(),
		strategy: st, errors: c.errors, lastErr: c.lastErr,
	}, nil
}

// pauseLevels returns how many items are left when a holder is paused: about three quarters, a half and a quarter of
// the stock.
func pauseLevels(stock int) []int {
	return slices.Compact([]int{max(1, stock*3/4), max(1, stock/2), max(1, stock/4)})
}

// database returns the shop's database for one sale: on the server that has the locks, or else a file of its own, which
// leave removes.
func (r *run) database(ctx context.Context, st strategy) (db *ledger, at place, leave func(), err error) {
	if r.server != nil {
		return r.server, r.place(), func() {}, nil
	}
	at = place{File: filepath.Join(r.dir, st.name+".db")}
	if db, err = openLedger(at); err != nil {
		return nil, at, nil, err
	}
	leave = func() {
		db.close()
		for _, suffix := range []string{"", "-wal", "-shm"} {
			os.Remove(at.File + suffix)
		}
	}
	if err = db.create(ctx); err != nil {
		leave()
	}
	return db, at, leave, err
}

// place returns where the shop is on a database server, for one of the shop's servers.
func (r *run) place() place {
	const all = 60 // connections; databases are often set to take 100 or 150
	return place{Server: r.backend, Tables: "pawl_seckill_" + r.id + "_", Conns: min(max(all/r.servers, 2), 12)}
}
