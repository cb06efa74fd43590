package sqllock

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/state"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// record is a name's row.
type record struct {
	state.Record
	rev     int64 // another number after every change; 0: there is no row
	written int64 // when, by the server's clock
}

// key returns what the row is found by.
func (r *record) key() []byte { return keyOf(r.Name) }

// text returns the contents as JSON that is ASCII, so that no character set of a database matters.
func (r *record) text() string {
	var out strings.Builder
	for _, unit := range utf16.Encode([]rune(asJSON(r.Contents))) {
		if unit < utf8.RuneSelf {
			out.WriteByte(byte(unit))
		} else {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	return out.String()
}

// read parses what text made.
func (r *record) read(text string) error {
	if err := json.Unmarshal([]byte(text), &r.Contents); err != nil {
		return fmt.Errorf("the row of a name cannot be read, somebody else has written it: "+
			"delete it while nobody uses the name: %w", err)
	}
	return nil
}

// sight is what was read of some names, without any lock, or what is guessed to be there.
type sight struct {
	state.Moment
	sent    time.Time // when it was asked for
	floor   int64     // the largest token of all deleted rows
	records map[string]*record
	order   []*record       // as read
	living  map[string]bool // whether the waiting processes live
}

// rev returns the version of a name's row; 0: there is none.
func (s *sight) rev(name string) int64 {
	if r := s.records[name]; r != nil {
		return r.rev
	}
	return 0
}

// of returns the record of a name, empty if there is none. What is over is taken out.
func (s *sight) of(name string) *record {
	r := s.records[name]
	if r == nil {
		r = &record{Record: state.Record{Name: name}}
	}
	r.Purge(s.Now)
	return r
}

// lives reports whether a process lives, as far as is known: it may have come later.
func (s *sight) lives(process string) bool {
	lives, asked := s.living[process]
	return lives || !asked
}

func (s *sight) add(r *record) {
	if s.records == nil {
		s.records = make(map[string]*record)
	}
	s.records[r.Name] = r
	s.order = append(s.order, r)
}

// keyPart is how much of a long name is in its key.
const keyPart = 200

// keyOf returns what a name is found by: itself, or if it is too long for a key its beginning and its SHA-256. No key
// of the second kind is as short as one of the first. The whole name is stored and compared as well.
func keyOf(name string) []byte {
	if len(name) <= keyPart {
		return []byte(name)
	}
	sum := sha256.Sum256([]byte(name))
	return append([]byte(name[:keyPart]), sum[:]...)
}

// load reads names.
func (d *Driver) load(ctx context.Context, names []string) (*sight, error) {
	keys := make([][]byte, len(names))
	want := make(map[string]bool, len(names))
	for i, name := range names {
		keys[i], want[name] = keyOf(name), true
	}
	out := &sight{sent: time.Now()}
	rows, err := d.sql.load(ctx, keys)
	if err := d.scan(out, rows, err); err != nil {
		return nil, err
	}
	for name := range out.records {
		if !want[name] {
			return nil, failure{fmt.Errorf("the name %q is stored under the key of another one: "+
				"somebody else has written its row: delete it", name)}
		}
	}
	d.known.saw(out, out.sent)
	return out, nil
}

// scan reads the state row and the rows beside it.
func (d *Driver) scan(out *sight, rows *sql.Rows, err error) error {
	if err = scanAll(rows, err, out.each); err == nil && out.Now == 0 {
		return failure{fmt.Errorf("the table %s_state is empty: call CreateSchema once: %w", d.opts.Table,
			driver.ErrInvalid)}
	}
	return err
}

// each reads one row of the state and of a name.
func (s *sight) each(scan func(...any) error) error {
	var version int
	var name []byte
	var rev, kind, limit, last, changed sql.NullInt64
	var text sql.NullString
	if err := scan(&version, &s.floor, &s.Now, &name, &rev, &kind, &limit, &last, &changed, &text); err != nil {
		return err
	}
	s.Wall = s.Now
	if version == 0 {
		return fmt.Errorf("the pool's sessions have autocommit off, so that nothing is committed: leave it on: %w",
			driver.ErrInvalid)
	}
	if version != layout {
		return fmt.Errorf("the tables have layout %d and this program knows layout %d: "+
			"use one version of pawl everywhere, or another Options.Table: %w", version, layout, driver.ErrInvalid)
	}
	if !rev.Valid {
		return nil
	}
	r := &record{rev: rev.Int64, written: changed.Int64}
	r.Name, r.Kind, r.Limit, r.Last = string(name), driver.Kind(kind.Int64), int(limit.Int64), last.Int64
	s.add(r)
	return r.read(text.String)
}

// see reads names outside of the line of requests; whole: and who lives.
func (d *Driver) see(ctx context.Context, what string, names []string, whole bool) (out *sight, err error) {
	err = d.reading(ctx, what, func(ctx context.Context) error {
		if out, err = d.load(ctx, names); err == nil && whole {
			out.living, err = d.living(ctx, out.records)
		}
		return err
	})
	return out, err
}

// page reads the next n records of a range of names, in the order of their keys, after the last one of the page before.
func (d *Driver) page(ctx context.Context, from, end []byte, before *sight, n int) (out *sight, err error) {
	// Of a long name only the beginning is in order.
	from = from[:min(len(from), keyPart)]
	if len(end) > keyPart {
		end = after(from)
	}
	cursor := []byte{}
	if before != nil && len(before.order) > 0 {
		cursor = keyOf(before.order[len(before.order)-1].Name)
	}
	err = d.reading(ctx, "list", func(ctx context.Context) error {
		out = &sight{}
		rows, err := d.sql.page(ctx, from, end, cursor, n)
		if err := d.scan(out, rows, err); err != nil {
			return err
		}
		out.living, err = d.living(ctx, out.records)
		return err
	})
	return out, err
}

// reading runs f, which only reads, again after a conflict, and gives up a connection that is silent for long.
func (d *Driver) reading(ctx context.Context, what string, f func(context.Context) error) error {
	if err := d.life.Ready(ctx); err != nil {
		return err
	}
	ctx, cancel := d.life.Bound(ctx, longestStatement)
	defer cancel()
	return d.wrap(what, fault.Retry(ctx, func() error { return f(ctx) }))
}

// scanAll calls each with every row's scanner.
func scanAll(rows *sql.Rows, err error, each func(scan func(...any) error) error) error {
	if err != nil {
		return failure{err}
	}
	defer rows.Close()
	for rows.Next() {
		if err := each(rows.Scan); err != nil {
			return failure{err}
		}
	}
	if err := rows.Err(); err != nil {
		return failure{err}
	}
	return nil
}
