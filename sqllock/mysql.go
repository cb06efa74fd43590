package sqllock

import (
	"context"
	"database/sql"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

//go:embed mysql.sql
var mysqlText string

type mysqlStatements struct {
	d       *Driver
	mariadb atomic.Pointer[bool] // nil: not known yet
}

// isMariaDB asks once.
func (m *mysqlStatements) isMariaDB(ctx context.Context) (bool, error) {
	if m.mariadb.Load() == nil {
		var version string
		if err := m.d.db.QueryRowContext(ctx, m.d.sections["version"]).Scan(&version); err != nil {
			return false, err
		}
		is := strings.Contains(strings.ToLower(version), "mariadb")
		m.mariadb.Store(&is)
	}
	return *m.mariadb.Load(), nil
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

// save writes one row in one statement, where the server can be told not to wait for it, and else in a transaction, in
// which it looks which rows it may write.
func (m *mysqlStatements) save(ctx context.Context, ws []write, guess window) (map[string]bool, *sight, error) {
	w := ws[0]
	single := len(ws) == 1
	if single && w.was != 0 {
		var err error
		if single, err = m.isMariaDB(ctx); err != nil {
			return nil, nil, fmt.Errorf("%w: %w", driver.ErrNotDone, err)
		}
	}
	if !single {
		written, err := m.saveMany(ctx, ws, guess)
		return written, nil, err
	}
	if w.was == 0 {
		n, err := m.exec(ctx, m.d.db, "insert", literals{"rows": w.values()})
		return map[string]bool{string(w.key()): n > 0}, nil, err
	}
	wait := "0"
	if m.d.known.trip() > farAway { // whoever asks for the name in vain locks the row for a moment
		wait = "1"
	}
	n, err := m.exec(ctx, m.d.db, "update", literals{
		"wait": wait,
		"k":    blob(w.key()), "rev": num(w.rev), "kind": num(int64(w.Kind)), "lim": num(int64(w.Limit)),
		"last": num(w.Last), "until": num(w.End()), "changed": num(w.written), "state": blob([]byte(w.text())),
		"was": num(w.was), "when": when(guess),
	})
	return map[string]bool{string(w.key()): n > 0}, nil, err // rev changes always, so changed rows are matched rows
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
	mariadb, err := m.isMariaDB(ctx)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", driver.ErrNotDone, err)
	}
	text := m.d.fill("grab", literals{
		"k": blob(w.key()), "rev": num(w.rev), "kind": num(int64(w.Kind)), "span": num(int64(span)),
		"ttl": num(ttl.Microseconds() + 1), "state": blob([]byte(w.text())),
	})
	// the row may be locked for as long as the release before takes to reach the disk: less than another round trip
	if mariadb {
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

func (m *mysqlStatements) saveMany(ctx context.Context, ws []write, guess window) (written map[string]bool, err error) {
	err = fault.Transact(ctx, m.d.db, func(c *sql.Conn) error {
		written, err = m.inTx(ctx, c, ws, guess)
		return err
	})
	if err != nil && !errors.Is(err, fault.ErrUnknown) {
		err = notDone(err)
	}
	return written, err
}

// inTx adds the rows that are new, locks all that nobody else has locked, and writes those that have the right version.
func (m *mysqlStatements) inTx(ctx context.Context, tx *sql.Conn, ws []write, guess window) (map[string]bool, error) {
	var keys [][]byte
	var added, old []string
	for _, w := range ws {
		keys = append(keys, w.key())
		if w.was == 0 {
			added = append(added, w.values())
		}
	}
	if len(added) > 0 {
		if _, err := m.exec(ctx, tx, "insert", literals{"rows": strings.Join(added, ", ")}); err != nil {
			return nil, err
		}
	}
	revs := make(map[string]int64)
	rows, err := tx.QueryContext(ctx, m.d.fill("lock", literals{"keys": blobs(keys), "when": when(guess)}))
	err = scanAll(rows, err, func(scan func(...any) error) error {
		var k []byte
		var rev int64
		err := scan(&k, &rev)
		revs[string(k)] = rev
		return err
	})
	if err != nil {
		return nil, err
	}
	written := make(map[string]bool)
	for _, w := range ws {
		switch rev := revs[string(w.key())]; {
		case rev == w.rev: // it is new
			written[string(w.key())] = true
		case w.was != 0 && rev == w.was:
			written[string(w.key())] = true
			old = append(old, w.values())
		}
	}
	if len(old) > 0 {
		_, err = m.exec(ctx, tx, "rewrite", literals{"rows": strings.Join(old, ", ")})
	}
	return written, err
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
