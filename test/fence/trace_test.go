package fence_test

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/record"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// This file tests that the results of Once and OnceInTx stay out of the text of MySQL's statements.

// tracer is a connector that records the text of statements, but no arguments.
type tracer struct {
	sqldriver.Connector
	mu       sync.Mutex
	texts    []string
	prepared map[string]int
}

// tracedPool returns a pool with more parameters in its DSN.
func tracedPool(t *testing.T, server *sqltest.Server, parameters string) (*sql.DB, *tracer) {
	config, err := mysql.ParseDSN(server.DSN + "?" + parameters)
	must(t, err)
	connector, err := mysql.NewConnector(config)
	must(t, err)
	trace := &tracer{Connector: connector, prepared: map[string]int{}}
	db := sql.OpenDB(trace)
	t.Cleanup(func() { db.Close() })
	return db, trace
}

type mysqlConn interface {
	sqldriver.Conn
	sqldriver.ConnBeginTx
	sqldriver.ExecerContext
	sqldriver.QueryerContext
}

type tracedConn struct {
	mysqlConn
	*tracer
}

func (tr *tracer) Connect(ctx context.Context) (sqldriver.Conn, error) {
	conn, err := tr.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return tracedConn{conn.(mysqlConn), tr}, nil
}

// ExecContext sees every write, since database/sql prepares one only after this has declined it.
func (c tracedConn) ExecContext(ctx context.Context, text string, args []sqldriver.NamedValue) (sqldriver.Result, error) {
	c.mu.Lock()
	c.texts = append(c.texts, text)
	if len(args) > 0 {
		c.prepared[text]++
	}
	c.mu.Unlock()
	return c.mysqlConn.ExecContext(ctx, text, args)
}

// onceFunc is Once or OnceInTx with a text as its result.
type onceFunc func(ctx context.Context, key string, f func() string) (string, error)

func bothOnces(t *testing.T, db *sql.DB) map[string]onceFunc {
	locks := clientOf(t, sqllock.New(db, sqllock.MySQL, nil))
	return map[string]onceFunc{
		"Once": func(ctx context.Context, key string, f func() string) (string, error) {
			return pawl.Once(ctx, locks, key, time.Hour, func(context.Context) (string, error) { return f(), nil })
		},
		"OnceInTx": func(ctx context.Context, key string, f func() string) (string, error) {
			return record.OnceInTx(ctx, nil, db, record.Table{Dialect: fence.MySQL}, key, time.Hour,
				func(context.Context, *sql.Tx) (string, error) { return f(), nil })
		},
	}
}

// wantReplay checks that a second call gets the result of the first.
func wantReplay(t *testing.T, once onceFunc, key, result string) {
	first, err := once(t.Context(), key, func() string { return result })
	second, again := once(t.Context(), key, func() string { return "a second run" })
	if err := errors.Join(err, again); err != nil {
		t.Errorf("%q: %.300v", key, err)
	} else if first != result || second != result {
		t.Errorf("VIOLATION: %q has the results %.40q and %.40q, want %.40q", key, first, second, result)
	}
}

func TestMariaDBTracesLackResults(t *testing.T) {
	t.Parallel()
	server := sqltest.StartMariaDB(t)
	createAll(t, server.DB(), sqltx.MySQL)
	const card = "4111111111111111"

	settings := []string{"", "interpolateParams=true", "charset=latin1", "character_set_connection=ascii"}
	if !sqltest.UsesMySQL() {
		settings = append(settings, "sql_mode=EMPTY_STRING_IS_NULL")
	}
	for _, parameters := range settings {
		db, trace := tracedPool(t, server, parameters)
		for name, once := range bothOnces(t, db) {
			for i := range 30 {
				wantReplay(t, once, fmt.Sprint(name, parameters, "\xff é ", i), card+" 😀")
			}
		}

		trace.mu.Lock()
		all := strings.Join(trace.texts, "\n")
		for offset := range 3 { // A row of the locks has the result in base64, at any offset.
			encoded := base64.StdEncoding.EncodeToString([]byte(card[offset:][:12]))
			for _, form := range []string{card, hex.EncodeToString([]byte(card)), hex.EncodeToString([]byte(encoded))} {
				if strings.Contains(all, form) {
					t.Errorf("with %q, a statement has the result as %s", parameters, form)
				}
			}
		}
		if n := len(trace.prepared); n < 2 || n > 10 {
			t.Errorf("with %q, 60 results have had %d different texts with parameters", parameters, n)
		}
		trace.mu.Unlock()
	}
}

// On a pool of one, the results of concurrent calls share their statements.
func TestMariaDBStoresMergedResultsWhole(t *testing.T) {
	t.Parallel()
	server := sqltest.StartMariaDB(t)
	createAll(t, server.DB(), sqltx.MySQL)
	db, _ := tracedPool(t, server, "")
	db.SetMaxOpenConns(1)
	d := sqllock.New(db, sqllock.MySQL, nil)
	defer d.Close()

	for round, sizes := range [][]int{{10, 100}, {1000, 2800, 30_000, 300_000}} { // The rows are inserted, and then updated.
		var callers sync.WaitGroup
		for i := range 40 {
			value := strings.Repeat(fmt.Sprint(round), sizes[i%len(sizes)])
			for _, name := range []string{fmt.Sprint("\xff", i), fmt.Sprint("new ", round, " ", i)} {
				callers.Go(func() {
					err := d.PutResult(t.Context(), name, []byte(value), time.Hour)
					got, readErr := d.Result(t.Context(), name)
					if err := errors.Join(err, readErr); err != nil || string(got.Value) != value {
						t.Errorf("%q has %d of %d bytes: %.300v", name, len(got.Value), len(value), err)
					}
				})
			}
		}
		callers.Wait()
	}
}

// MariaDB's default max_allowed_packet of 16 MiB has room for 5 MiB, but not for 13 MiB. Once then stores a marker.
func TestMariaDBRunsNoFunctionAgainAfterALargeResult(t *testing.T) {
	t.Parallel()
	server := sqltest.StartMariaDB(t, "--max-allowed-packet=16M")
	createAll(t, server.DB(), sqltx.MySQL)
	onces := bothOnces(t, server.DB())
	large := strings.Repeat("x", 13<<20)

	wantReplay(t, onces["OnceInTx"], "large", large)
	wantReplay(t, onces["Once"], "fits", large[:5<<20])

	runs := 0
	for range 2 {
		_, err := onces["Once"](t.Context(), "too large", func() string { runs++; return large })
		if errors.Is(err, pawl.ErrUnknown) || errors.Is(err, pawl.ErrUnavailable) {
			t.Errorf("the result has broken the connection: %.300v", err)
		}
	}
	if runs != 1 {
		t.Errorf("VIOLATION: the function has run %d times", runs)
	}
}
