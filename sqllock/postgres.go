package sqllock

import (
	"context"
	"database/sql"
	_ "embed"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

//go:embed postgres.sql
var postgresText string

// NewPgx is [New] for PostgreSQL on a pool of pgx itself, which stays the caller's: it is not configured, and not
// closed. Each connection is taken for the length of one statement, besides one that listens while places wait, or
// others for what this driver takes and releases, if the pool allows at least three for each driver on it.
func NewPgx(pool *pgxpool.Pool, opts *Options) *Driver {
	if pool == nil {
		d := New(nil, PostgreSQL, opts)
		d.life.Bad = fmt.Errorf("sqllock: NewPgx was called with a nil *pgxpool.Pool: %w", driver.ErrInvalid)
		return d
	}
	d := New(stdlib.OpenDBFromPool(pool), PostgreSQL, opts)
	d.owned, d.pool = true, pool // closing this *sql.DB closes no pool
	return d
}

type postgres struct{ d *Driver }

func (p postgres) query(ctx context.Context, statement string, args ...any) (*sql.Rows, error) {
	return p.d.ask(ctx, p.d.sections[statement], args...)
}

func (p postgres) exec(ctx context.Context, statement string, args ...any) error {
	rows, err := p.query(ctx, statement, args...)
	return scanAll(rows, err, func(func(...any) error) error { return nil })
}

// ask runs a statement that may answer rows.
func (d *Driver) ask(ctx context.Context, text string, args ...any) (*sql.Rows, error) {
	args, err := d.mode(ctx, args)
	if err != nil {
		return nil, err
	}
	rows, err := d.db.QueryContext(ctx, text, args...)
	d.learn(err)
	return rows, err
}

// mode adds to the arguments of a statement how pgx is to run it: it keeps statements prepared in its sessions, which
// is of no use where a pooler hands out another session each time, and takes a round trip more for the first time in
// each session; there nothing is prepared.
func (d *Driver) mode(ctx context.Context, args []any) ([]any, error) {
	if d.kind != PostgreSQL {
		return args, nil
	}
	if d.sessions.Load() == unknownSessions {
		if err := d.findPooler(ctx); err != nil {
			return nil, err
		}
	}
	if !d.execMode.Load() {
		return args, nil
	}
	trip := d.known.trip()
	far := trip == 0 || trip > farAway // or nobody knows yet
	if far || d.sessions.Load() == othersSessions {
		args = append([]any{pgx.QueryExecModeExec}, args...)
	}
	return args, nil
}

// learn notes that a statement has failed since there is a pooler after all.
func (d *Driver) learn(err error) {
	if fault.Pooler(err) {
		d.sessions.Store(othersSessions)
	}
}

// What is known of the sessions behind the connections of a pool.
const (
	unknownSessions = iota
	ownSessions     // each connection has one
	othersSessions  // there is a pooler
	hiddenSessions  // the connections are not pgx's, or a wrapper hides that
)

// findPooler asks a session whether it is the one that the connection was given when it was made. A pooler makes up its
// own numbers.
func (d *Driver) findPooler(ctx context.Context) error {
	conn, err := d.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	d.execMode.Store(passesExecMode(conn))
	return conn.Raw(func(inner any) error {
		c := unwrapPgx(inner)
		if c == nil {
			d.sessions.Store(hiddenSessions)
			return nil
		}
		var pid uint32
		if err := c.QueryRow(ctx, "SELECT pg_backend_pid()", pgx.QueryExecModeSimpleProtocol).Scan(&pid); err != nil {
			return err
		}
		if pid == c.PgConn().PID() {
			d.sessions.Store(ownSessions)
		} else {
			d.sessions.Store(othersSessions)
		}
		return nil
	})
}

func asJSON(v any) string {
	text, _ := json.Marshal(v) // strings, numbers and bytes always can be marshalled
	return string(text)
}

func (p postgres) load(ctx context.Context, keys [][]byte) (*sql.Rows, error) {
	if len(keys) == 1 {
		return p.query(ctx, "load_one", keys[0])
	}
	list := make([]string, len(keys))
	for i, k := range keys {
		list[i] = hex.EncodeToString(k)
	}
	return p.query(ctx, "load", asJSON(list))
}

func (p postgres) page(ctx context.Context, from, end, cursor []byte, n int) (*sql.Rows, error) {
	return p.query(ctx, "page", hex.EncodeToString(from), hex.EncodeToString(cursor), hex.EncodeToString(end), n)
}

func (p postgres) save(ctx context.Context, ws []write, guess window) (map[string]bool, *sight, error) {
	notices := p.notices(ws)
	if len(ws) == 1 && ws[0].was != 0 && len(notices) <= 1 {
		return p.saveOne(ctx, ws[0], append(notices, notice{})[0], guess)
	}
	rows := make([]map[string]any, len(ws))
	for i, w := range ws {
		rows[i] = map[string]any{
			"k": hex.EncodeToString(w.key()), "name": hex.EncodeToString([]byte(w.Name)), "was": w.was, "rev": w.rev,
			"kind": int(w.Kind), "lim": w.Limit, "last": w.Last, "until": w.End(), "changed": w.written,
			"state": w.text(),
		}
	}
	written := make(map[string]bool)
	out, err := p.query(ctx, "save", asJSON(rows), asJSON(notices), guess.from, guess.to)
	err = scanAll(out, err, func(scan func(...any) error) error {
		var k []byte
		var n int
		err := scan(&k, &n)
		written[string(k)] = true
		return err
	})
	return written, nil, err
}

// notice is what a process is to be told, once a row is written.
type notice struct {
	K string `json:"k"`
	C string `json:"c"`
	P string `json:"p"`
}

func (p postgres) notices(ws []write) []notice {
	out := []notice{} // not null, in JSON
	for _, w := range ws {
		by := make(map[string][]state.Notification)
		for _, c := range w.Notifications {
			if c.Process != p.d.process {
				by[c.Process] = append(by[c.Process], c)
			}
		}
		for process, calls := range by {
			out = append(out, notice{hex.EncodeToString(w.key()), channelOf(process), payload(calls, w)})
		}
	}
	return out
}

// saveOne writes one row that was there. If that failed, and others seem to want the name, it returns what is there
// instead; else that is not worth the time that a query takes longer than a command.
func (p postgres) saveOne(ctx context.Context, w write, n notice, guess window) (written map[string]bool, found *sight,
	err error) {
	flush := ""
	if w.SkipFlush {
		flush = "off"
	}
	args := []any{w.key(), w.was, w.rev, int64(w.Kind), int64(w.Limit), w.Last, w.End(), w.written, w.text(),
		guess.from, guess.to, flush}
	if len(w.Queue) == 0 && n.C == "" {
		if args, err = p.d.mode(ctx, args); err != nil {
			return nil, nil, notDone(err)
		}
		r, err := p.d.db.ExecContext(ctx, p.d.sections["update"], args...)
		if err != nil {
			p.d.learn(err)
			return nil, nil, err
		}
		rows, err := r.RowsAffected()
		return map[string]bool{string(w.key()): rows > 0}, nil, err
	}
	found = &sight{}
	rows, err := p.query(ctx, "write", append(args, n.C, n.P)...)
	err = scanAll(rows, err, found.each)
	return map[string]bool{string(w.key()): found.Now == 0}, found, err // it returns a row only if it wrote none
}

func (p postgres) grab(ctx context.Context, w write, span int, ttl time.Duration) (token int64, err error) {
	rows, err := p.query(ctx, "grab", w.key(), w.rev, int64(w.Kind), int64(span), ttl.Microseconds()+1, w.text())
	err = scanAll(rows, err, func(scan func(...any) error) error { return scan(&token) })
	return token, err
}

func (p postgres) living(ctx context.Context, processes []string) (*sql.Rows, error) {
	return p.query(ctx, "living", asJSON(processes))
}

func (p postgres) beat(ctx context.Context, process string, life time.Duration) error {
	return p.exec(ctx, "beat", process, life.Microseconds())
}

func (p postgres) bury(ctx context.Context, floor int64, dead []*record) error {
	if len(dead) > 0 {
		var rows []map[string]any
		for _, r := range dead {
			rows = append(rows, map[string]any{"k": hex.EncodeToString(r.key()), "rev": r.rev})
		}
		if err := p.exec(ctx, "floor", floor); err != nil {
			return err
		}
		if err := p.exec(ctx, "sweep", asJSON(rows)); err != nil {
			return err
		}
	}
	return p.exec(ctx, "sweep_process", restsFor.Microseconds())
}

func (p postgres) fields(ctx context.Context, table string) (*sql.Rows, error) {
	return p.query(ctx, "fields", PostgreSQL.Quote(table))
}
