package main

import (
	"cmp"
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/go-zookeeper/zk"
	"github.com/jackc/pgx/v5/pgconn"
	_ "github.com/jackc/pgx/v5/stdlib" // the driver named "pgx"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// openConcurrency is etcd's concurrency.Mutex. Contenders for one name need a session each, or both would hold the
// lock. So each waiter takes a session from a pool, unless all names are different.
func openConcurrency(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: hostsOf(url), Logger: zap.NewNop(),
		DialTimeout: 5 * time.Second})
	if err != nil {
		return nil, err
	}
	session := func() (*concurrency.Session, error) {
		return concurrency.NewSession(client, concurrency.WithTTL(int(ttl.Seconds())))
	}
	shared := c.Own || c.Kind == bench.Held
	var mu sync.Mutex
	var pool []*concurrency.Session
	get := func() (*concurrency.Session, error) {
		mu.Lock()
		if len(pool) == 0 {
			mu.Unlock()
			return session()
		}
		defer mu.Unlock()
		s := pool[len(pool)-1]
		if !shared {
			pool = pool[:len(pool)-1]
		}
		return s, nil
	}
	put := func(s *concurrency.Session) {
		if shared {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		pool = append(pool, s)
	}
	// Create the sessions beforehand, so that they are not measured.
	sessions := max(c.Goroutines/max(c.Processes, 1), 1)
	if shared {
		sessions = 1
	}
	for range sessions {
		s, err := session()
		if err != nil {
			return nil, err
		}
		pool = append(pool, s)
	}
	return &bench.Session{
		Lock: func(ctx context.Context, key string) (bench.Unlocker, error) {
			s, err := get()
			if err != nil {
				return nil, err
			}
			m := concurrency.NewMutex(s, key)
			if err := m.Lock(ctx); err != nil {
				put(s)
				return nil, err
			}
			return unlock(func(ctx context.Context) error {
				defer put(s)
				return m.Unlock(ctx)
			}), nil
		},
		Close: client.Close,
	}, nil
}

// openZooLock is the Lock of go-zookeeper/zk. It takes no context: only closing the connection ends a wait.
func openZooLock(ctx context.Context, url string, _ bench.Case) (*bench.Session, error) {
	conn, events, err := zk.Connect(hostsOf(url), ttl, zk.WithLogInfo(false), zk.WithLogger(quiet{}))
	if err != nil {
		return nil, err
	}
	for ok := false; !ok; {
		select {
		case e := <-events:
			ok = e.State == zk.StateHasSession
		case <-ctx.Done():
			conn.Close()
			return nil, ctx.Err()
		}
	}
	go func() {
		for range events { // The client may block if nobody reads them.
		}
	}()
	return &bench.Session{
		Lock: func(ctx context.Context, key string) (bench.Unlocker, error) {
			l := zk.NewLock(conn, "/"+key, zk.WorldACL(zk.PermAll))
			if err := l.Lock(); err != nil {
				return nil, err
			}
			return unlock(func(context.Context) error { return l.Unlock() }), nil
		},
		Close: func() error { conn.Close(); return nil },
	}, nil
}

type quiet struct{}

func (quiet) Printf(string, ...any) {}

// openDB opens the database at a pawl URL.
func openDB(raw string) (db *sql.DB, isMySQL bool, err error) {
	u, err := url.Parse(raw)
	if err != nil {
		return nil, false, errors.New("the URL cannot be read")
	}
	if u.Scheme != "mysql" {
		db, err = sql.Open("pgx", raw)
		return db, false, err
	}
	cfg := mysql.NewConfig()
	cfg.User, cfg.Net, cfg.Addr, cfg.DBName, cfg.InterpolateParams = u.User.Username(), "tcp", u.Host,
		strings.Trim(u.Path, "/"), true
	cfg.Passwd, _ = u.User.Password()
	connector, err := mysql.NewConnector(cfg)
	if err != nil {
		return nil, true, err
	}
	return sql.OpenDB(connector), true, nil
}

// An sqlTable is a table of the held names: INSERT acquires, DELETE releases, and a waiter retries every 10 ms. Each
// statement takes one round trip, since pgx keeps it prepared, and openDB lets MySQL's driver interpolate it.
type sqlTable struct {
	connections int
	skipsFlush  bool // on PostgreSQL, DELETE does not wait for the disk
}

func (t sqlTable) open(ctx context.Context, url string, _ bench.Case) (*bench.Session, error) {
	db, isMySQL, err := openDB(url)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(t.connections)
	db.SetMaxIdleConns(t.connections)
	if _, err := db.ExecContext(ctx,
		"CREATE TABLE IF NOT EXISTS bench_lock (name varchar(200) PRIMARY KEY)"); err != nil && !duplicate(err) {
		db.Close()
		return nil, err
	}
	insert, remove := "INSERT INTO bench_lock VALUES ($1)", "DELETE FROM bench_lock WHERE name = $1"
	if isMySQL {
		insert, remove = "INSERT INTO bench_lock VALUES (?)", "DELETE FROM bench_lock WHERE name = ?"
	} else if t.skipsFlush {
		remove += " AND set_config('synchronous_commit', 'off', true) <> ''"
	}
	return &bench.Session{
		Lock: func(ctx context.Context, key string) (bench.Unlocker, error) {
			err := polled(ctx, func() (bool, error) {
				_, err := db.ExecContext(ctx, insert, key)
				if err == nil {
					return true, nil
				}
				if duplicate(err) {
					return false, nil
				}
				return false, err
			})
			if err != nil {
				return nil, err
			}
			return unlock(func(ctx context.Context) error {
				result, err := db.ExecContext(ctx, remove, key)
				if err != nil {
					return err
				}
				if deleted, err := result.RowsAffected(); err != nil || deleted != 1 {
					return cmp.Or(err, errNotOwner)
				}
				return nil
			}), nil
		},
		Close: db.Close,
	}, nil
}

// duplicate reports whether the row exists already, or the statement was rolled back because of a conflict.
func duplicate(err error) bool {
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return e.Number == 1062 || e.Number == 1213 || e.Number == 1205
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code == "23505" || e.Code == "40P01" || e.Code == "42P07"
	}
	return false
}

// openGetLock is MySQL's GET_LOCK, which needs a connection for each waiter.
func openGetLock(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	lock := "SELECT GET_LOCK(?, 100000)"
	if c.Name == tryCase {
		lock = "SELECT GET_LOCK(?, 0)"
	}
	return openSessionLock(ctx, url, c, lock, "SELECT RELEASE_LOCK(?)")
}

// openAdvisory is PostgreSQL's pg_advisory_lock, which also does. Its keys are numbers.
func openAdvisory(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
	lock := "SELECT 1 FROM (SELECT pg_advisory_lock(hashtextextended($1, 0))) AS l"
	if c.Name == tryCase {
		lock = "SELECT pg_try_advisory_lock(hashtextextended($1, 0))::int"
	}
	return openSessionLock(ctx, url, c, lock, "SELECT pg_advisory_unlock(hashtextextended($1, 0))::int")
}

func openSessionLock(ctx context.Context, url string, c bench.Case, lock, unlockQuery string) (*bench.Session, error) {
	db, _, err := openDB(url)
	if err != nil {
		return nil, err
	}
	n := max(c.Goroutines/max(c.Processes, 1), 2)
	if n > 1100 {
		return nil, fmt.Errorf("it would need %d connections", n)
	}
	db.SetMaxOpenConns(n)
	db.SetMaxIdleConns(n)
	// Open the connections beforehand, so that they are not measured.
	if c.Kind != bench.Cycles {
		n = 1
	}
	conns := make([]*sql.Conn, n)
	errs := make(chan error, n)
	var wg sync.WaitGroup
	for g := range 16 {
		wg.Go(func() {
			for i := g; i < n; i += 16 {
				conn, err := db.Conn(ctx)
				if err != nil {
					errs <- err
					return
				}
				conns[i] = conn
			}
		})
	}
	wg.Wait()
	select {
	case err := <-errs:
		db.Close()
		return nil, err
	default:
	}
	for _, conn := range conns {
		conn.Close()
	}
	return &bench.Session{
		Lock: func(ctx context.Context, key string) (bench.Unlocker, error) {
			conn, err := db.Conn(ctx)
			if err != nil {
				return nil, err
			}
			var got int
			err = conn.QueryRowContext(ctx, lock, key).Scan(&got)
			if err == nil && got == 0 && c.Name == tryCase {
				conn.Close()
				return nil, pawl.ErrHeld
			}
			if err != nil || got != 1 {
				// The server may have granted the lock, so the connection must not return to the pool.
				conn.Raw(func(any) error { return sqldriver.ErrBadConn })
				conn.Close()
				return nil, errors.Join(err, ctx.Err())
			}
			return unlock(func(ctx context.Context) error {
				defer conn.Close()
				var done int
				err := conn.QueryRowContext(ctx, unlockQuery, key).Scan(&done)
				if err == nil && done != 1 {
					err = errNotOwner
				}
				return err
			}), nil
		},
		Close: func() error { return db.Close() },
	}, nil
}
