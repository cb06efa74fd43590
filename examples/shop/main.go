// Shop sells 100 phones in a flash sale, from any number of replicas. It needs no server, and prints what to try:
//
//	go run ./examples/shop
//
// The data is then in SQLite and the locks are files, which is enough for the replicas of one machine. Two flags move
// them to servers. Without -redis, the locks are in the database of -db.
//
//	go run ./examples/shop -db mysql://shop:secret@localhost/shop -redis redis://localhost
//	go run ./examples/shop -db postgres://shop:secret@localhost/shop -redis redis://localhost
//
// Each file has one job:
//
//	sale.go      sells one phone to each buyer
//	stock.go     reads the stock for all buyers at once, so that "sold out" needs no lock
//	cancel.go    cancels an order, and returns its phone to the stock
//	payment.go   books a payment once, however often the provider reports it
//	unpaid.go    is the job that cancels unpaid orders
//	serve.go     runs a replica, and shuts it down
//	http.go      has the routes, and turns errors into responses
//	shop.go      has the types, the locks and the tables
//	connect.go   has all that differs between the databases and the lock backends
//
// A real shop also authenticates its buyers, and checks the signature of the payment provider.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"

	"github.com/pawl-lock/pawl"
)

const welcome = `The shop is open. Try these in another terminal, and stop it with Ctrl-C:

curl -X PUT %[1]s/orders/ann
curl -X PUT '%[1]s/orders/buyer[1-100]'
curl -X DELETE %[1]s/orders/buyer1
curl -X PUT %[1]s/orders/bob
curl -d id=pay1 -d buyer=ann %[1]s/payments
curl %[1]s/stock

`

type config struct {
	addr, dir, db, redis string
}

func main() {
	var cfg config
	flag.StringVar(&cfg.addr, "addr", "localhost:8080", "the address of this replica")
	flag.StringVar(&cfg.db, "db", "", "a mysql:// or postgres:// URL for the data (default: SQLite in -dir)")
	flag.StringVar(&cfg.redis, "redis", "", "a redis:// URL for the locks (default: beside the data)")
	flag.StringVar(&cfg.dir, "dir", "shop-data", "the directory of the data and the locks, without -db")
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatal("the shop takes only flags: see -help")
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // A second signal ends the process at once.
	if err := run(ctx, cfg); err != nil {
		log.Fatal(err)
	}
}

// run is one replica, until ctx ends.
func run(ctx context.Context, cfg config) (err error) {
	listener, err := net.Listen("tcp", cfg.addr)
	if err != nil {
		return fmt.Errorf("%w: choose another -addr", err)
	}
	defer listener.Close()

	db, err := openDatabase(cfg)
	if err != nil {
		return err
	}
	defer db.Close()

	backend, err := openBackend(ctx, cfg)
	if err != nil {
		return fmt.Errorf("open the locks: %w", err)
	}
	locks := pawl.New(backend)
	defer func() { err = errors.Join(err, locks.Close()) }()

	s := newShop(db, locks)
	if err := s.createTables(ctx); err != nil {
		return fmt.Errorf("create the tables: %w", err)
	}

	fmt.Printf(welcome, listener.Addr())
	return s.serve(ctx, listener)
}
