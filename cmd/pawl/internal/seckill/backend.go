package seckill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/backend"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/console"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/sqllock"
)

// checkBackend refuses a backend that the servers of the shop cannot share. No error shows the URL.
func checkBackend(raw string, chosen []strategy) error {
	scheme, err := backend.Scheme(raw)
	if err != nil {
		return fmt.Errorf("--backend: %w", err)
	}
	if scheme == "mem" {
		return errors.New("--backend: mem lives in one process, and the servers of the shop are several: " +
			"leave --backend out for locks in files")
	}
	_, query, _ := strings.Cut(raw, "?")
	if q, _ := url.ParseQuery(query); q.Has("layout") && isSQLServer(scheme) {
		return errors.New("--backend: a sale has tables of its own in a database: leave layout= out")
	}
	for _, s := range chosen {
		if s.naive && !hasNaive(scheme) {
			return fmt.Errorf("--backend: %s cannot be shown on %s: leave it out, "+
				"or choose redis:// without Sentinels or cluster, or a database", s.name, scheme)
		}
	}
	return nil
}

// isSQLServer reports whether a scheme names a database server. The shop then has its tables there too.
func isSQLServer(scheme string) bool {
	kind := backend.Kind(scheme + "://")
	return kind == "postgres" || kind == "mysql"
}

// openBackend opens the backend: on a database server, in a table of its own beside the shop's.
func openBackend(ctx context.Context, raw, prefix string, db *shopDB) (driver.Driver, error) {
	if scheme, err := backend.Scheme(raw); err != nil || !isSQLServer(scheme) {
		return backend.Open(ctx, raw, prefix)
	}
	kind := sqllock.MySQL
	if db.dialect == fence.PostgreSQL {
		kind = sqllock.PostgreSQL
	}
	d := sqllock.New(db.write, kind, &sqllock.Options{Table: db.lockTable(), Prefix: prefix})
	if err := d.CreateSchema(ctx); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// shortSession returns the backend's URL for a strategy that pauses holders beyond their lease. On ZooKeeper a lease
// lasts as long as its session, so it sets a short session timeout unless the URL has one.
func shortSession(raw string) string {
	_, query, has := strings.Cut(raw, "?")
	if q, err := url.ParseQuery(query); backend.Kind(raw) != "zk" || err != nil || q.Has("timeout") {
		return raw
	}
	if has {
		return raw + "&timeout=4s"
	}
	return raw + "?timeout=4s"
}

// openServer creates the shop's tables on the database server that has the locks. cleanup drops them, and reports a
// failure to stderr.
func (r *run) openServer(ctx context.Context, stderr io.Writer) (cleanup func(), err error) {
	db, err := openShopDB(r.dbConfig())
	if err != nil {
		return nil, err
	}
	cleanup = func() { // also after Ctrl-C
		ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer stop()
		if err := db.drop(ctx); err != nil && r.server != nil {
			fmt.Fprintf(stderr, "seckill: tables named %s… may be left in the database: %v\n", db.tables, err)
		}
		db.close()
	}
	within, stop := context.WithTimeout(ctx, r.Timeout)
	defer stop()
	if err := db.create(callctx.ForWrite(within)); err != nil {
		cleanup()
		return nil, err
	}

	if db.unlogged && !r.Quiet {
		fmt.Fprintln(stderr, "seckill: "+unloggedNote)
	}
	r.server = db
	return cleanup, nil
}

// tryBackend acquires and releases a lock, so that an unusable backend fails before the sale starts. It reports whether
// the backend issues fencing tokens.
func (r *run) tryBackend(ctx context.Context) (tokens bool, err error) {
	ctx, stop := context.WithTimeout(ctx, r.Timeout)
	defer stop()
	d, err := openBackend(ctx, r.backend, r.Prefix, r.server)
	if err != nil {
		return false, err
	}
	locks := pawl.New(d)
	l, err := locks.Mutex(r.lock("probe")).TryLock(ctx)
	if err == nil {
		tokens = l.Token() != 0
		err = l.Unlock()
	}
	return tokens, errors.Join(err, locks.Close())
}

// lock returns the name of one strategy's lock.
func (r *run) lock(strategy string) string { return "pawl-seckill:" + r.id + ":" + strategy }

// backendCode returns the exit code for a backend that cannot be used.
func backendCode(err error) int {
	switch {
	case errors.Is(err, pawl.ErrInvalid), errors.Is(err, pawl.ErrMismatch), errors.Is(err, errors.ErrUnsupported):
		return console.Usage
	case errors.Is(err, fs.ErrPermission), errors.Is(err, pawl.ErrDenied):
		return console.Permission
	}
	return console.Unavailable
}
