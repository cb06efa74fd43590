package main

import (
	"context"
	"database/sql"
	"net"
	"net/http"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/rueidis"
	_ "modernc.org/sqlite"

	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/redislock/redisfence"
)

var (
	db      *sql.DB
	dialect fence.Dialect
	guard   func(ctx context.Context, resource string, l fence.Lease, shared bool) error
)

// dialects are those of the database/sql drivers.
var dialects = map[string]fence.Dialect{"pgx": fence.PostgreSQL, "mysql": fence.MySQL, "sqlite": fence.SQLite}

// openGuard connects to the resource at q.Value: a Redis, an HTTP server, or the database of the driver q.Kind.
func openGuard(ctx context.Context, q request) (_ response, err error) {
	switch q.Kind {
	case "redis":
		return response{}, openRedisGuard(q.Value)
	case "http":
		guard = httpGuard(q.Value)
		return response{}, nil
	}
	dialect = dialects[q.Kind]
	guard = tableGuard
	if db, err = sql.Open(q.Kind, q.Value); err != nil {
		return response{}, err
	}
	for _, table := range []func() (string, error){
		fence.Table{Dialect: dialect}.CreateTable, record.Table{Dialect: dialect}.CreateTable,
	} {
		ddl, err := table()
		if err == nil {
			_, err = db.ExecContext(ctx, ddl)
		}
		if err != nil {
			return response{}, err
		}
	}
	return response{}, nil
}

func openRedisGuard(addr string) error {
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{addr}})
	if err != nil {
		return err
	}
	g := redisfence.New(client, nil)
	guard = func(ctx context.Context, resource string, l fence.Lease, shared bool) error {
		if shared {
			return g.ClaimShared(ctx, resource, l)
		}
		return g.Claim(ctx, resource, l)
	}
	return nil
}

func tableGuard(ctx context.Context, resource string, l fence.Lease, shared bool) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	claim := fence.Table{Dialect: dialect}.Claim
	if shared {
		claim = fence.Table{Dialect: dialect}.ClaimShared
	}
	if err := claim(ctx, tx, resource, l); err != nil {
		return err
	}
	return tx.Commit()
}

func httpGuard(url string) func(context.Context, string, fence.Lease, bool) error {
	client := &http.Client{Transport: &fence.Transport{}}
	return func(ctx context.Context, resource string, l fence.Lease, shared bool) error {
		with := fence.WithLease
		if shared {
			with = fence.WithSharedLease
		}
		req, err := http.NewRequestWithContext(with(ctx, l), http.MethodGet, url+"/"+resource, nil)
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		return fence.CheckResponse(resp)
	}
}

// serve starts a fenced HTTP server and returns its URL.
func serve(context.Context, request) (response, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return response{}, err
	}
	go http.Serve(l, &fence.Handler{
		Guard:    new(fence.Gate).Guard(),
		Resource: func(r *http.Request) string { return r.URL.Path },
		Next:     http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
	})
	return response{Value: "http://" + l.Addr().String()}, nil
}

// fixedLease is a lease with a chosen token.
type fixedLease struct {
	id    string
	token int64
}

func (l fixedLease) Name() string { return "lock" }
func (l fixedLease) ID() string   { return l.id }
func (l fixedLease) Token() int64 { return l.token }
func (l fixedLease) Err() error   { return nil }

// claim claims the resource q.Name with the token q.Token of the hold q.Value.
func claim(ctx context.Context, q request) (response, error) {
	return response{}, guard(ctx, q.Name, fixedLease{q.Value, q.Token}, q.Kind == "shared")
}

// onceInTx runs a function that returns q.Value, with a window of q.TTL.
func onceInTx(ctx context.Context, q request) (r response, err error) {
	r.Value, err = record.OnceInTx(ctx, locks, db, record.Table{Dialect: dialect}, q.Name, max(q.TTL, time.Millisecond),
		func(context.Context, *sql.Tx) (string, error) {
			r.Ran = true
			return q.Value, nil
		})
	return r, err
}
