package page

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/admin"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// TestAsksTheStoreLittle counts in the server what comes from a page of 300 locks that five people look at.
func TestAsksTheStoreLittle(t *testing.T) {
	t.Parallel()
	t.Run("redis", func(t *testing.T) {
		t.Parallel()
		s := redistest.Start(t)
		d, err := redislock.Open(context.Background(), s.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		count := regexp.MustCompile(`total_reads_processed:(\d+)`)
		watched(t, d, func() int {
			n, _ := strconv.Atoi(count.FindStringSubmatch(s.Do("INFO", "stats"))[1])
			return n
		})
	})
	t.Run("postgres", func(t *testing.T) {
		t.Parallel()
		s := sqltest.StartPostgres(t)
		db, err := sql.Open("pgx", s.URL)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		d := sqllock.New(db, sqllock.PostgreSQL, nil)
		if err := d.CreateSchema(context.Background()); err != nil {
			t.Fatal(err)
		}
		watched(t, d, func() (n int) {
			db.SetMaxIdleConns(0) // a session tells what it did when it ends
			db.SetMaxIdleConns(2)
			time.Sleep(500 * time.Millisecond)
			const commits = "SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()"
			if err := s.DB().QueryRow(commits).Scan(&n); err != nil {
				t.Error(err)
			}
			return n
		})
	})
}

// watched looks at a backend for ten seconds, and wants few requests by the server's own count.
func watched(t *testing.T, d driver.Driver, count func() int) {
	const locked, seconds = 300, 10
	locks := pawl.New(d)
	defer locks.Close()
	for i := range locked {
		l, err := locks.With(pawl.Options{TTL: time.Hour}).Mutex(fmt.Sprint("order:", i)).Lock(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		defer l.Unlock()
	}
	page := admin.New(nil, admin.Store{Name: "main", Client: locks})
	defer page.Close()
	srv := httptest.NewServer(page)
	defer srv.Close()
	until(t, srv.URL, fmt.Sprint(locked, " held"))
	before := count()
	for range seconds {
		for browser := range 5 {
			r, err := http.Get(fmt.Sprint(srv.URL, "/?from=", 50*browser))
			if err != nil {
				t.Fatal(err)
			}
			r.Body.Close()
		}
		time.Sleep(time.Second)
	}
	n := count() - before
	if t.Logf("%d requests in %d seconds", n, seconds); n > 50*seconds {
		t.Error("that is one for every other lock that is looked at")
	}
}
