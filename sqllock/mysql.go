package sqllock

import (
	"context"
	"database/sql"
	_ "embed"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/mysqlserver"
)

//go:embed mysql.sql
var mysqlText string

type mysqlStatements struct {
	d       *Driver
	product atomic.Uint32 // a mysqlserver.Product; 0: not known yet
}

// detect asks once.
func (m *mysqlStatements) detect(ctx context.Context) (mysqlserver.Product, error) {
	if m.product.Load() == 0 {
		p, err := mysqlserver.Detect(ctx, m.d.db)
		if err != nil {
			return 0, fmt.Errorf("%w: %w", driver.ErrNotDone, err)
		}
		m.product.Store(uint32(p))
	}
	return mysqlserver.Product(m.product.Load()), nil
}

// literals are what stands for the words in angle brackets.
type literals map[string]string

func (d *Driver) fill(statement string, l literals) string {
	text := d.sections[statement]
	for word, value := range l {
		text = strings.ReplaceAll(text, "<"+word+">", value)
	}
	return text
}

func blob(b []byte) string { return "X'" + hex.EncodeToString(b) + "'" }
func num(n int64) string   { return strconv.FormatInt(n, 10) }

func blobs[T string | []byte](list []T) string {
	all := make([]string, len(list))
	for i, b := range list {
		all[i] = blob([]byte(b))
	}
	return strings.Join(all, ", ")
}

func (m *mysqlStatements) query(ctx context.Context, statement string, l literals) (*sql.Rows, error) {
	return m.d.db.QueryContext(ctx, m.d.fill(statement, l))
}

func (m *mysqlStatements) exec(ctx context.Context, e fault.Conn, statement string, l literals) (int64, error) {
	r, err := e.ExecContext(ctx, m.d.fill(statement, l))
	if err != nil {
		return 0, err
	}
	return r.RowsAffected()
}

func (m *mysqlStatements) load(ctx context.Context, keys [][]byte) (*sql.Rows, error) {
	return m.query(ctx, "load", literals{"keys": blobs(keys)})
}

func (m *mysqlStatements) page(ctx context.Context, from, end, cursor []byte, n int) (*sql.Rows, error) {
	below := "TRUE"
	if end != nil {
		below = "k < " + blob(end)
	}
	return m.query(ctx, "page", literals{"from": blob(from), "cursor": blob(cursor), "below": below,
		"n": num(int64(n))})
}

// save writes each row with an autocommit statement of its own, so that no row lock spans a round trip.
func (m *mysqlStatements) save(ctx context.Context, ws []write, guess window) (map[string]bool, *sight, error) {
	product, err := m.detect(ctx)
	if err != nil {
		return nil, nil, err
	}
	applied, errs := make([]bool, len(ws)), make([]error, len(ws))
	task.Each(ws, lanes, func(i int, w write) { applied[i], errs[i] = m.saveOne(ctx, product, w, guess) })
	written := make(map[string]bool)
	for i, w := range ws {
		written[string(w.key())] = applied[i]
		switch err := errs[i]; {
		case err == nil, fault.Of(err).Busy:
		case len(ws) > 1: // Other rows may have been written.
			return nil, nil, fmt.Errorf("%w: %v", fault.ErrUnknown, err)
		default:
			return nil, nil, err
		}
	}
	return written, nil, nil
}

func (m *mysqlStatements) saveOne(ctx context.Context, p mysqlserver.Product, w write, guess window) (bool, error) {
	text := m.d.fill("insert", literals{"rows": w.values()})
	if w.was != 0 {
		table, where := p.Unlocked(MySQL.Quote(m.d.opts.Table), "PRIMARY", "k", blob(w.key()))
		text = p.Write("UPDATE", table+" "+m.d.fill("update", literals{
			"where": where, "rev": num(w.rev), "kind": num(int64(w.Kind)), "lim": num(int64(w.Limit)),
			"last": num(w.Last), "until": num(w.End()), "changed": num(w.written), "state": blob([]byte(w.text())),
			"was": num(w.was), "when": when(guess),
		}))
	}
	r, err := m.d.db.ExecContext(ctx, text)
	if err != nil {
		return false, err
	}
	n, err := r.RowsAffected()
	return n > 0, err // rev always changes, so changed rows are matched rows
}

// when returns the condition that the server's clock is within a window.
func when(w window) string {
	if w == (window{}) {
		return "TRUE"
	}
	return "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) BETWEEN " + num(w.from) + " AND " + num(w.to)
}

// values returns what INSERT takes.
func (w write) values() string {
	return "(" + strings.Join([]string{
		blob(w.key()), blob([]byte(w.Name)), num(w.rev), num(int64(w.Kind)), num(int64(w.Limit)), num(w.Last),
		num(w.End()), num(w.written), blob([]byte(w.text())),
	}, ", ") + ")"
}

func (m *mysqlStatements) grab(ctx context.Context, w write, span int, ttl time.Duration) (int64, error) {
	product, err := m.detect(ctx)
	if err != nil {
		return 0, err
	}
	text := m.d.fill("grab", literals{
		"k": blob(w.key()), "rev": num(w.rev), "kind": num(int64(w.Kind)), "span": num(int64(span)),
		"ttl": num(ttl.Microseconds() + 1), "state": blob([]byte(w.text())),
	})
	// the row may be locked for as long as the release before takes to reach the disk: less than another round trip
	if product == mysqlserver.MariaDB {
		text = "SET STATEMENT innodb_lock_wait_timeout = 1 FOR " + text
	}
	r, err := m.d.db.ExecContext(ctx, text)
	if err != nil {
		return 0, err
	}
	if n, err := r.RowsAffected(); n == 0 || err != nil {
		return 0, err
	}
	return r.LastInsertId()
}

func (m *mysqlStatements) living(ctx context.Context, processes []string) (*sql.Rows, error) {
	return m.query(ctx, "living", literals{"keys": blobs(processes)})
}

func (m *mysqlStatements) beat(ctx context.Context, process string, life time.Duration) error {
	_, err := m.exec(ctx, m.d.db, "beat", literals{"k": blob([]byte(process)), "n": num(life.Microseconds())})
	return err
}

func (m *mysqlStatements) bury(ctx context.Context, floor int64, dead []*record) error {
	if len(dead) > 0 {
		var pairs []string
		for _, r := range dead {
			pairs = append(pairs, "("+blob(r.key())+", "+num(r.rev)+")")
		}
		if _, err := m.exec(ctx, m.d.db, "floor", literals{"n": num(floor)}); err != nil {
			return err
		}
		if _, err := m.exec(ctx, m.d.db, "sweep", literals{"pairs": strings.Join(pairs, ", ")}); err != nil {
			return err
		}
	}
	_, err := m.exec(ctx, m.d.db, "sweep_process", literals{"n": num(restsFor.Microseconds())})
	return err
}

func (m *mysqlStatements) fields(ctx context.Context, table string) (*sql.Rows, error) {
	return m.query(ctx, "fields", literals{"table": "CONVERT(" + blob([]byte(table)) + " USING utf8mb4)"})
}
