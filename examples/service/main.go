// Service is a shop that runs as several replicas and shares everything that must not happen twice:
//
//	go run ./examples/service                        # three replicas on ports 8080 to 8082. Needs no server
//	curl -X POST 'localhost:8081/buy?buyer=ann'      # one of the last phones
//	curl -X POST 'localhost:8082/pay?buyer=ann'      # booked once, however often it is sent
//	curl localhost:8080
//
// The data is a SQLite file, and the locks are files beside it: that is enough for one machine. For replicas on several
// machines, name a PostgreSQL database, which then keeps both:
//
//	go run ./examples/service -replicas 1 -db postgres://shop@db.example/shop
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
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/sqllock"
)

func main() {
	port := flag.Int("port", 8080, "port of the first replica")
	replicas := flag.Int("replicas", 3, "how many to run in this process")
	url := flag.String("db", "", "a PostgreSQL database; default: files in the directory -dir")
	dir := flag.String("dir", "shop", "directory for the data and the locks, unless -db is set")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var all sync.WaitGroup
	for i := range *replicas {
		all.Go(func() {
			defer stop() // one that fails ends the others
			log.Print(run(ctx, fmt.Sprintf("localhost:%d", *port+i), *url, *dir))
		})
	}
	all.Wait()
}

// run is one replica, until ctx ends.
func run(ctx context.Context, addr, url, dir string) error {
	s, err := open(ctx, url, dir)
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
	work.Go(func() { s.nightly(ctx) })
	work.Go(func() { s.lead(ctx) })
	work.Go(func() {
		<-ctx.Done()
		server.Shutdown(context.Background()) // lets requests end
	})
	log.Println("open at http://" + addr)
	return server.ListenAndServe()
}

// open connects to the database and to the lock backend. Only this function knows which backend that is.
func open(ctx context.Context, url, dir string) (*shop, error) {
	if url != "" {
		db, err := sql.Open("pgx", url)
		if err != nil {
			return nil, err
		}
		backend := sqllock.New(db, sqllock.PostgreSQL, nil)
		if err := backend.CreateSchema(ctx); err != nil {
			return nil, err
		}
		return newShop(ctx, db, pawl.New(backend), fence.PostgreSQL)
	}
	backend, err := filelock.Open(dir, nil) // which creates the directory
	if err != nil {
		return nil, err
	}
	db, err := sql.Open("sqlite", "file:"+dir+"/shop.db?_txlock=immediate&_busy_timeout=10000&_journal=wal")
	if err != nil {
		return nil, err
	}
	return newShop(ctx, db, pawl.New(backend), fence.SQLite)
}

func (s *shop) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /buy", func(w http.ResponseWriter, r *http.Request) {
		reply(w, "sold", s.buy(r.Context(), r.FormValue("buyer")))
	})
	mux.HandleFunc("POST /pay", func(w http.ResponseWriter, r *http.Request) {
		receipt, err := s.pay(r.Context(), r.FormValue("buyer"))
		reply(w, receipt, err)
	})
	mux.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) {
		page, err := s.frontPage(r.Context())
		reply(w, page, err)
	})
	return mux
}

// reply tells "sold out" from "try again": a backend that is down does not mean sold out.
func reply(w http.ResponseWriter, text string, err error) {
	switch {
	case err == nil:
		fmt.Fprintln(w, text)
	case errors.Is(err, errSoldOut), errors.Is(err, sql.ErrNoRows):
		http.Error(w, err.Error(), http.StatusConflict)
	default:
		log.Print(err)
		http.Error(w, "please try again", http.StatusServiceUnavailable)
	}
}
