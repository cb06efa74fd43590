package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// TestMain lets the test's program be one of the processes of a shop.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "shop" {
		mysql.SetLogger(log.New(io.Discard, "", 0))
		if err := shop(os.Args[2], os.Args[3], os.Args[4]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if len(os.Args) > 1 && os.Args[1] == "buyer" {
		mysql.SetLogger(log.New(io.Discard, "", 0))
		buyer(os.Args[2], os.Args[3], os.Args[4], os.Args[5])
		return
	}
	os.Exit(m.Run())
}

const pausedTTL = time.Second

// shop sells one piece after another until its standard input ends, and prints "sold", or what went wrong.
func shop(driver, dsn, url string) error {
	db, err := sql.Open(driver, dsn)
	if err != nil {
		return err
	}
	backend, err := sqllock.Open(context.Background(), url, nil)
	if err != nil {
		return err
	}
	locks := pawl.New(backend).With(pawl.Options{TTL: pausedTTL})
	d := &database{DB: db}
	if d.Dialect = fence.MySQL; driver != "mysql" {
		d.Dialect = fence.PostgreSQL
	}
	sell := d.selling(fence.Table{Idle: 2 * time.Second})
	over := make(chan struct{})
	go func() { io.Copy(io.Discard, os.Stdin); close(over) }()
	for {
		select {
		case <-over:
			return locks.Close()
		default:
		}
		err := sell(context.Background(), locks.Mutex("phone"), "phone", func(context.Context) error {
			time.Sleep(5 * time.Millisecond)
			return nil
		})
		switch {
		case err == nil:
			fmt.Println("sold")
		case errors.Is(err, pawl.ErrUnknown):
			fmt.Println("unknown", err)
		default:
			fmt.Println("nothing", err)
		}
	}
}

// Three processes sell from one stock, and one after the other is paused for longer than its TTL, wherever it may be:
// before the claim, between reading and writing, in the commit. What is sold adds up, and nobody waits for the one that
// is paused.
func TestPausedHolders(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB) *database{
		"MariaDB": func(t testing.TB) *database {
			idleTimeout := "--idle-write-transaction-timeout=2"
			if sqltest.UsesMySQL() {
				idleTimeout = "--wait-timeout=2"
			}
			s := sqltest.StartMariaDB(t, idleTimeout)
			return prepare(t, &database{DB: s.DB(), Table: fence.Table{Dialect: fence.MySQL}, server: s})
		},
		"PostgreSQL": openPostgres,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			start(t).paused(t)
		})
	}
}

func (d *database) paused(t *testing.T) {
	const stock, shops, pauses = 1_000_000, 3, 4
	d.exec(t, "INSERT INTO stock VALUES ('phone', "+strconv.Itoa(stock)+")")
	locks, err := sqllock.Open(t.Context(), d.server.URL, nil) // creates the tables
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close()
	lines := make(chan string, 1000)
	var all []*testkit.Peer
	for range shops {
		p := testkit.StartPeer(t, exec.Command(os.Args[0], "shop", d.server.Driver, d.server.DSN, d.server.URL),
			testkit.Timeout)
		all = append(all, p)
		go func() {
			for line := range p.Lines() {
				lines <- line
			}
			lines <- ""
		}()
	}
	sold, unknown := 0, 0
	next := func() string {
		select {
		case line := <-lines:
			switch {
			case line == "sold":
				sold++
			case line != "" && line[0] == 'u':
				unknown++
			}
			return line
		case <-time.After(time.Minute):
			t.Fatal("nobody has sold anything for a minute")
			return ""
		}
	}
	for k := range pauses {
		for goal := sold + 10; sold < goal; {
			next()
		}
		victim := all[k%shops]
		victim.Signal(syscall.SIGSTOP)
		time.Sleep(pausedTTL + pausedTTL/2)
		for len(lines) > 0 {
			next()
		}
		for goal := sold + 5; sold < goal; { // the others continue
			next()
		}
		victim.Signal(syscall.SIGCONT)
	}
	exits := make(chan error, shops)
	for _, p := range all {
		go func() { exits <- p.Close() }()
	}
	for running := shops; running > 0; {
		if next() == "" {
			running--
		}
	}
	for range shops {
		if err := <-exits; err != nil {
			t.Errorf("a shop: %v", err)
		}
	}
	gone := stock - d.stock(t, "phone")
	t.Logf("%d sold, %d unknown, %d gone", sold, unknown, gone)
	if gone < sold || gone > sold+unknown {
		t.Errorf("VIOLATION: %d pieces are gone, but %d were sold, and of %d more it is not known", gone, sold, unknown)
	}
}
