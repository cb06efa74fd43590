package seckill

import (
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// Buyers arrive faster than the lock can serve them, wait for a second at most, and do not come back. The lock must
// keep serving some of them until the stock is sold.
func TestOverloadedSaleSellsItsStock(t *testing.T) {
	t.Parallel()
	t.Run("redis", func(t *testing.T) {
		t.Parallel()
		s := redistest.Start(t)
		cfg := config{Backend: delayed(t, s.URL, s.Addr), Database: dbConfig{File: filepath.Join(t.TempDir(), "shop.db")}}
		sellUnderOverload(t, cfg, 400, 2*time.Millisecond)
	})
	t.Run("postgres", func(t *testing.T) {
		t.Parallel()
		s := sqltest.StartPostgres(t)
		url := delayed(t, s.URL, s.Addr)
		// The shop is behind the relay too, so a sale takes five round trips.
		cfg := config{Backend: url, Database: dbConfig{Server: url, Tables: "sale_", Conns: 12}}
		sellUnderOverload(t, cfg, 50, 5*time.Millisecond)
	})
}

// delayed returns url with a relay in place of the server at addr. The relay delays each direction by 10 ms.
func delayed(t *testing.T, url, addr string) string {
	t.Helper()
	if !strings.Contains(url, addr) {
		t.Fatalf("the URL does not have the address %s", addr)
	}
	relay := testkit.StartProxy(t, addr)
	relay.Delay(10 * time.Millisecond)
	return strings.Replace(url, addr, relay.Addr, 1)
}

// sellUnderOverload sends a new buyer after every interval to one of three shops, until one of them is sold out.
func sellUnderOverload(t *testing.T, cfg config, stock int, interval time.Duration) {
	const longestSale = 40 * time.Second // On an idle machine it takes 3 to 7 s.
	ctx := t.Context()
	db := stockedDB(t, cfg.Database, stock)
	var sellers []sellFunc
	for i := range 3 {
		cfg.Server = i + 1
		sellers = append(sellers, openImpatientShop(t, cfg))
	}

	var (
		buyers               sync.WaitGroup
		over                 atomic.Bool
		sold, held, failures atomic.Int32
	)
	began := time.Now()
	for i := 0; i < int(longestSale/interval) && !over.Load(); i++ {
		time.Sleep(time.Until(began.Add(time.Duration(i) * interval)))
		buyers.Go(func() {
			result, err := sellers[i%len(sellers)](ctx, uint32(i+1))
			switch {
			case errors.Is(err, pawl.ErrHeld):
				held.Add(1)
			case err != nil:
				failures.Add(1)
			case result == bought:
				sold.Add(1)
			case result == soldOut:
				over.Store(true)
			}
		})
	}
	buyers.Wait()
	t.Logf("%d sold in %v; %d buyers got ErrHeld, and %d another error", sold.Load(), time.Since(began), held.Load(),
		failures.Load())

	n, err := db.count(ctx)
	switch {
	case err != nil:
		t.Fatal(err)
	case n.orders > stock || n.buyers != n.orders:
		t.Errorf("VIOLATION: %d orders of %d buyers for a stock of %d", n.orders, n.buyers, stock)
	case n.orders < stock:
		t.Errorf("only %d of %d were sold", n.orders, stock)
	case held.Load() == 0:
		t.Error("no buyer got ErrHeld, so the lock was not overloaded")
	}
}

func stockedDB(t *testing.T, at dbConfig, stock int) *shopDB {
	t.Helper()
	db, err := openShopDB(at)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.close() })
	if err := db.create(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := db.fill(t.Context(), stock, 1); err != nil {
		t.Fatal(err)
	}
	return db
}

// openImpatientShop opens a shop with the strategy lock-wait, whose buyers wait for a second at most.
func openImpatientShop(t *testing.T, cfg config) sellFunc {
	t.Helper()
	cfg.Strategy = "lock-wait"
	cfg.Lock = "stock"
	s, _, closeShop, err := openShop(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(closeShop)
	s.locks = s.locks.With(pawl.Options{Wait: time.Second})
	return s.lockWait()
}
