// Service is a shop that runs as several replicas and shares everything that must not happen twice:
//
//	go run ./examples/service                                           # three replicas on ports 8080 to 8082; no server
//	curl -X POST 'localhost:8081/buy?buyer=ann'                         # one of the last phones
//	curl -X POST -H 'Idempotency-Key: 1' 'localhost:8082/pay?buyer=ann' # charged once, however often it is sent
//	curl localhost:8080
//	pawl jobs --backend "file://$PWD/shop"                              # when the nightly report last succeeded
//
// The data is a SQLite file, and the locks are files beside it: that is enough for one machine. For replicas on several
// machines, name a PostgreSQL database, which then keeps both:
//
//	go run ./examples/service -replicas 1 -db postgres://shop@db.example/shop
//
// Add -redis redis://redis.example to keep the locks on Redis.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"

	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/sqllock"
)

// config says where the data and the locks are.
type config struct{ db, dir, redis string }

func main() {
	port := flag.Int("port", 8080, "port of the first replica")
	replicas := flag.Int("replicas", 3, "how many to run in this process")
	var c config
	flag.StringVar(&c.db, "db", "", "a PostgreSQL database; default: files in the directory -dir")
	flag.StringVar(&c.dir, "dir", "shop", "directory for the data and the locks, unless -db is set")
	flag.StringVar(&c.redis, "redis", "", "a Redis server for the locks; default: they are kept with the data")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var all sync.WaitGroup
	for i := range *replicas {
		all.Go(func() {
			defer stop() // one that fails ends the others
			log.Print(run(ctx, fmt.Sprintf("localhost:%d", *port+i), c))
		})
	}
	all.Wait()
}

// run is one replica, until ctx ends.
func run(ctx context.Context, addr string, c config) error {
	s, err := open(ctx, c)
	if err != nil {
		return err
	}
	defer s.db.Close()
	defer s.locks.Close() // before the database: it waits for the work under the locks
	s.addr = addr
	server := &http.Server{Addr: addr, Handler: s.routes()}
	var work sync.WaitGroup
	defer work.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	work.Go(func() {
		defer stop() // a replica that cannot run its job should not look healthy
		log.Print("the nightly report has stopped: ", s.nightly(ctx))
	})
	work.Go(func() { s.lead(ctx) })
	work.Go(func() {
		<-ctx.Done()
		server.Shutdown(context.Background()) // lets requests end
	})
	log.Println("open at http://" + addr)
	return server.ListenAndServe()
}

// open connects to the database and to the lock backend.
func open(ctx context.Context, c config) (*shop, error) {
	db, dialect, err := openData(c)
	if err != nil {
		return nil, err
	}
	backend, err := openLocks(ctx, c, db)
	if err != nil {
		return nil, err
	}
	return newShop(ctx, db, pawl.New(backend), dialect)
}

func openData(c config) (*sql.DB, fence.Dialect, error) {
	if c.db != "" {
		db, err := sql.Open("pgx", c.db)
		return db, fence.PostgreSQL, err
	}
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, fence.SQLite, err
	}
	db, err := sql.Open("sqlite", "file:"+c.dir+"/shop.db?_txlock=immediate&_busy_timeout=10000&_journal=wal")
	return db, fence.SQLite, err
}

// openLocks is the only function that knows which backend keeps the locks.
func openLocks(ctx context.Context, c config, db *sql.DB) (driver.Driver, error) {
	switch {
	case c.redis != "":
		return redislock.Open(ctx, c.redis, nil)
	case c.db != "":
		backend := sqllock.New(db, sqllock.PostgreSQL, nil)
		return backend, backend.CreateSchema(ctx)
	}
	return filelock.Open(c.dir, nil)
}

func (s *shop) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /buy", func(w http.ResponseWriter, r *http.Request) {
		reply(w, "sold", s.buy(r.Context(), buyerOf(r)))
	})
	// A client that disconnects does not interrupt the payment, and its retry gets the first response from any replica.
	mux.Handle("POST /pay", s.idempotent(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		receipt, err := s.pay(r.Context(), buyerOf(r))
		reply(w, receipt, err)
	})))
	mux.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) {
		page, err := s.frontPage(r.Context())
		reply(w, page, err)
	})
	return mux
}

// buyerOf stands in for a login.
func buyerOf(r *http.Request) string { return r.URL.Query().Get("buyer") }

// reply tells "sold out" from "try again": a backend that is down does not mean sold out.
func reply(w http.ResponseWriter, text string, err error) {
	switch {
	case err == nil:
		fmt.Fprintln(w, text)
	case errors.Is(err, errSoldOut), errors.Is(err, sql.ErrNoRows):
		http.Error(w, err.Error(), http.StatusConflict)
	default:
		log.Print(err)
		w.Header().Set("Retry-After", "1") // Each handler is safe to repeat, so the middleware must not replay this.
		http.Error(w, "please try again", http.StatusServiceUnavailable)
	}
}
