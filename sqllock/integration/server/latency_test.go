package server_test

import (
	"context"
	"database/sql"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// far is s as somebody finds it who is far away: whatever is sent arrives half a round trip later.
func (s product) far(t testing.TB, round time.Duration) product {
	relay := testkit.StartProxy(t, s.Addr)
	relay.Delay(round / 2)
	return s.through(relay)
}

// through returns s at the address of a proxy.
func (s product) through(proxy *testkit.Proxy) product {
	server := *s.Server
	server.URL = strings.Replace(s.URL, s.Addr, proxy.Addr, 1)
	server.DSN = strings.Replace(s.DSN, s.Addr, proxy.Addr, 1)
	s.Server = &server
	return s
}

// shortLivedConns returns a driver whose connections are replaced every ten seconds.
func (s product) shortLivedConns(t testing.TB) *sqllock.Driver {
	t.Helper()
	db, err := sql.Open(s.Driver, s.DSN)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	db.SetConnMaxLifetime(10 * time.Second)
	return sqllock.New(db, s.dialect, &sqllock.Options{Table: s.table})
}

// A server that is 200 ms away, through connections that do not live long: whoever waits gets in, and no call fails
// while ctx allows more.
func testWaitersAcquireAtHighLatency(t *testing.T, s product) {
	s.open(t).Close() // makes the tables
	far := s.far(t, 200*time.Millisecond)
	for _, fair := range []bool{false, true} {
		var visits, inside atomic.Int32
		var wg sync.WaitGroup
		for range 10 {
			locks := pawl.New(far.shortLivedConns(t))
			defer locks.Close()
			wg.Go(func() {
				for range 3 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					m := locks.Mutex("far")
					if fair {
						m = locks.FairMutex("far, in order")
					}
					l, err := m.Lock(ctx)
					cancel()
					if err != nil {
						t.Errorf("fair %v: %v", fair, err)
						return
					}
					if inside.Add(1) > 1 {
						t.Errorf("VIOLATION: fair %v: two are inside at once", fair)
					}
					visits.Add(1)
					inside.Add(-1)
					if err := l.Unlock(); err != nil {
						t.Errorf("fair %v: Unlock: %v", fair, err)
					}
				}
			})
		}
		began := time.Now()
		wg.Wait()
		t.Logf("fair %v: %d visits in %v", fair, visits.Load(), time.Since(began))
	}
}

// BenchmarkFar counts how often ten processes come through one lock, on a server that is 100 ms away: pawl's, and the
// table that people write by hand (INSERT, DELETE, and again after a short sleep), by turns.
func BenchmarkFar(b *testing.B) {
	random := testkit.NewRandom(1)
	both(b, func(b *testing.B, s product) {
		s.open(b).Close()
		s.exec(b, "CREATE TABLE plain (k VARCHAR(100) PRIMARY KEY)")
		far := s.far(b, 100*time.Millisecond)
		var ours, plain []func() error
		for range 10 {
			locks := pawl.New(far.shortLivedConns(b))
			defer locks.Close()
			ours = append(ours, func() error {
				l, err := locks.Mutex("far").Lock(context.Background())
				if err != nil {
					return err
				}
				return l.Unlock()
			})
			db := far.DB()
			db.SetConnMaxLifetime(10 * time.Second)
			plain = append(plain, func() error {
				for {
					if _, err := db.Exec("INSERT INTO plain VALUES ('hot')"); err == nil {
						return s.unlockPlain(db)
					}
					time.Sleep(random.Duration(20 * time.Millisecond))
				}
			})
		}
		rate := func(visits []func() error, lasts time.Duration) float64 {
			var n atomic.Int64
			var wg sync.WaitGroup
			began := time.Now()
			for _, visit := range visits {
				wg.Go(func() {
					for time.Since(began) < lasts {
						if err := visit(); err != nil {
							b.Error(err)
						}
						n.Add(1)
					}
				})
			}
			wg.Wait()
			return float64(n.Load()) / time.Since(began).Seconds()
		}
		rate(ours, time.Second) // connections are made
		rate(plain, time.Second)
		var a, p float64
		const rounds = 4
		for range rounds {
			a += rate(ours, 5*time.Second) / rounds
			p += rate(plain, 5*time.Second) / rounds
		}
		b.ReportMetric(a, "pawl/s")
		b.ReportMetric(p, "plain-table/s")
		b.ReportMetric(a/p, "×plain")
		b.ReportMetric(0, "ns/op")
	})
}
