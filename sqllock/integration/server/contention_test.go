package server_test

import (
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
)

// Clients that race for the row of a nearly empty semaphore all get a permit: a lost race is not ErrHeld.
func testLostRaceIsNotErrHeld(t *testing.T, s product) {
	s.open(t)
	far := s.far(t, 10*time.Millisecond)
	var wg sync.WaitGroup
	for range 24 {
		db := far.pool(t, "")
		d := sqllock.New(db, s.dialect, &sqllock.Options{Table: s.table})
		wg.Go(func() {
			defer db.Close()
			defer d.Close()
			for range 3 {
				h := driver.Hold{Kind: driver.Permits, Name: "api", ID: rand.Text() + ":1", Permits: 1,
					TTL: time.Minute}
				p, err := d.Enter(t.Context(), driver.Request{Hold: h, Limit: 1000, Notify: func(driver.Signal) {}})
				if err == nil {
					_, err = p.Try(t.Context(), 1)
				}
				if err == nil {
					err = d.Release(t.Context(), h, driver.End{})
				}
				if err != nil {
					t.Errorf("with at most 24 of 1,000 permits in use: %v", err)
				}
			}
		})
	}
	wg.Wait()
}

// Sixteen acquisitions of different names reach the server without waiting for each other's responses.
func testDifferentNamesRunInParallel(t *testing.T, s product) {
	const names = 16
	direct := s.open(t)
	proxy := testkit.StartProxy(t, s.Addr)
	server := *s.Server
	server.DSN = strings.Replace(s.DSN, s.Addr, proxy.Addr, 1)
	settings := ""
	if s.dialect == sqllock.PostgreSQL {
		settings = "default_query_exec_mode=exec" // Preparing a statement would need a response.
	}
	db := product{&server, s.dialect, s.table}.pool(t, settings)
	db.SetMaxIdleConns(2 * names)
	d := s.on(t, db, nil)
	round := 0
	eventually(t, "all names are held while no response arrives", func() bool {
		round++
		for range 2 { // pgx pings a connection that has not been reused for a second.
			fill(t, db, names+2, func() {})
		}
		proxy.Block(testkit.Down, true)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer proxy.Block(testkit.Down, false)
		for i := range names {
			name := fmt.Sprint(round, "/", i)
			wg.Go(func() { try(t, d, name) })
			for end := time.Now().Add(time.Second); ; time.Sleep(time.Millisecond) {
				if r, err := direct.Inspect(within(t, soon), name); err == nil && len(r.Holds) == 1 {
					break
				} else if time.Now().After(end) {
					return false
				}
			}
		}
		return true
	})
}
