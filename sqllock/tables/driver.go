package tables

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/fence/sqltx"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
	"github.com/pawl-lock/pawl/sqllock/internal/location"
)

// Layout says whose table it is: a [ShedLock] or a [Plain].
type Layout interface {
	layout(sqltx.Dialect) layout
}

// layout is what a table looks like and how its users treat it.
type layout struct {
	table string // "schema.table" names a schema

	key, by, until string
	at             string // when it was taken; "": there is no such column

	stays  bool   // a free row stays, with a time that has passed; else it is deleted
	prefix string // of every name
	tokens string // the table of the numbers; "": no tokens
	clock  clock
	schema []string // the statements that create the table
}

// clock is whose clock the users of a table have agreed on, and in which zone they write it down.
type clock struct {
	zone  *time.Location // the client's clock, in this zone; nil: the database's
	local bool           // the database's clock in its session's zone; else in UTC
}

// Driver keeps mutexes in one table. It is safe for concurrent use. Besides [driver.Driver] it is a [driver.Inspector],
// a [driver.Attacher] and [driver.Named].
type Driver struct {
	db     *sql.DB
	owned  bool
	where  string
	kind   sqltx.Dialect
	lay    layout
	quoted layout // its names, as SQL text
	wire   wire
	life   *task.Life
	poll   poller

	table atomic.Pointer[table] // nil: not looked at yet
	sweep atomic.Int64          // a driver.Instant: when to look for the dead again
}

var (
	_ driver.Driver    = (*Driver)(nil)
	_ driver.Inspector = (*Driver)(nil)
	_ driver.Attacher  = (*Driver)(nil)
	_ driver.Named     = (*Driver)(nil)
)

// New makes a driver on the caller's own pool, which stays the caller's. It does no I/O; what is wrong is reported by
// the first call, or by [Driver.Check]. The table must exist: see [Schema].
func New(db *sql.DB, dialect sqltx.Dialect, l Layout) *Driver {
	d := &Driver{db: db, kind: dialect, wire: wires[dialect], life: task.NewLife(context.Background())}
	d.poll = poller{d: d, kick: make(chan struct{}, 1), places: map[*place]string{}}
	if db == nil {
		d.life.Bad = invalid("New was called with a nil *sql.DB")
		return d
	}
	d.lay, d.life.Bad = laidOut(dialect, l)
	q := dialect.Quote
	d.quoted = layout{table: quote(dialect, d.lay.table), tokens: quote(dialect, d.lay.tokens),
		key: q(d.lay.key), by: q(d.lay.by), until: q(d.lay.until), at: q(d.lay.at)}
	return d
}

// laidOut checks what callers say of a table.
func laidOut(dialect sqltx.Dialect, l Layout) (layout, error) {
	if wires[dialect] == nil {
		return layout{}, invalid("%v is not supported: use sqltx.PostgreSQL or sqltx.MySQL", dialect)
	}
	lay := l.layout(dialect)
	for what, name := range map[string]string{"table": lay.table, "key": lay.key, "holder": lay.by, "time": lay.until,
		"time of taking": lay.at, "table of tokens": lay.tokens} {
		if len(name) > 128 || strings.ContainsRune(name, 0) || !utf8.ValidString(name) {
			return lay, invalid("the name of the %s: at most 128 bytes of UTF-8 without NUL are allowed", what)
		}
	}
	if lay.tokens != "" {
		lay.schema = append(lay.schema, tokens(dialect, lay.tokens))
	}
	return lay, nil
}

// Open makes a driver with a pool of its own, which Close closes, and looks whether the table is there and fits. The
// URL is one of sqllock.Open. No table is created: see [Driver.CreateSchema].
func Open(ctx context.Context, url string, l Layout) (*Driver, error) {
	db, dialect, where, err := location.Open(url)
	if err != nil {
		return nil, fmt.Errorf("tables: %w", err)
	}
	d := New(db, dialect, l)
	d.owned, d.where = true, where
	if err := d.Check(ctx); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("tables: %s: %w", fmt.Sprintf(format, args...), driver.ErrInvalid)
}

// Store names the database, the table and the prefix.
func (d *Driver) Store() string {
	return fmt.Sprintf("%s %s table %q %q", strings.ToLower(d.kind.String()), d.where, d.lay.table, d.lay.prefix)
}

// Close ends what is under way and waits for the goroutines of the driver. It releases no hold.
func (d *Driver) Close() error {
	first := d.life.End()
	if d.life.Wait(); first && d.owned {
		return d.db.Close()
	}
	return nil
}

// The ID of a hold is in the row, followed by its token and by who has it, for people:
//
//	1f0c2b9e-7c1d-4f6a-9a57-0d2f8d3c1b11:7#1764531000000000 orders@web-3
//
// A name that is only kept has the ID behind "kept/", so that nobody renews or releases it. Whatever else is there is
// another client's, and is as a whole what names its hold.
var ours = sync.OnceValue(func() *regexp.Regexp { // when it is needed: most programs that link this package never do
	const id = `[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}:[0-9]{1,19}`
	return regexp.MustCompile(`^((?:kept/)?` + id + `)(?:#([0-9]{1,19}))?(?: (.*))?$`)
})

const kept = "kept/"

func isID(s string) bool {
	id, _, _, own := parse(s)
	return own && id == s && !strings.HasPrefix(id, kept)
}

func parse(by string) (id string, token int64, who driver.Holder, own bool) {
	m := ours().FindStringSubmatch(by)
	if m == nil {
		return by, 0, driver.Holder{Label: by}, false
	}
	token, _ = strconv.ParseInt(m[2], 10, 64)
	return m[1], token, driver.Holder{Label: m[3]}, true
}

// compose returns what is stored of a hold, in at most n characters of ASCII.
func compose(id string, token int64, who driver.Holder, n int) (string, error) {
	s := id
	if token != 0 {
		s += "#" + strconv.FormatInt(token, 10)
	}
	if need := len(kept) + len(s); n < need {
		return "", fmt.Errorf("the column of the holder takes %d characters, and %d are needed", n, need)
	}
	label := strings.TrimSpace(strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, cmp.Or(who.Label, who.Host)))
	if room := n - len(kept) - len(s) - 1; label != "" && room > 0 {
		s += " " + strings.TrimSpace(label[:min(len(label), room)])
	}
	return s, nil
}

// line is one row as read.
type line struct {
	key, by   string
	until, at int64 // microseconds of the wall clock that the table's users have agreed on
}

func (l *line) heldAt(now int64) bool { return l != nil && l.until > now }

// is reports whether the row is what h is named in.
func (l *line) is(h driver.Hold) bool {
	id, token, _, _ := parse(l.by)
	return id == h.ID && (h.Token == 0 || h.Token == token)
}

func (l *line) shown(name string, now int64) driver.HeldBy {
	id, token, who, _ := parse(l.by)
	by := driver.HeldBy{
		Hold: driver.Hold{Kind: driver.Exclusive, Name: name, ID: id, Token: token, Permits: 1},
		Who:  who, Remaining: left(l.until, now),
	}
	if l.at != 0 && l.at <= now {
		by.Since = time.Now().Add(-time.Duration(now-l.at) * time.Microsecond)
	}
	return by
}

// left returns the time until an end; a row whose time is NULL never ends.
func left(until, now int64) time.Duration {
	if until == never {
		return -1
	}
	return time.Duration(max(until-now, 0)) * time.Microsecond
}

const never = 1<<63 - 1

// sight is some rows, and the time at which they were read.
type sight struct {
	now   int64
	rows  map[string]*line // by key, exact bytes
	order []string         // as read
	like  *line            // a row that the table's collation takes for one of those asked for
}

func (d *Driver) stored(name string) string { return d.lay.prefix + name }

// Enter makes a place without any I/O.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	switch err := cmp.Or(d.life.Ready(ctx), r.Check()); {
	case r.Kind != driver.Exclusive:
		return nil, fmt.Errorf("tables: this table carries mutexes only, no kind %q: %w", r.Kind, errors.ErrUnsupported)
	case err != nil:
		return nil, err
	case !isID(r.ID):
		return nil, invalid(`a hold's ID is "<uuid>:<number>", not %q`, r.ID)
	}
	return &place{d: d, r: r, news: task.Notifier{Notify: r.Notify}}, nil
}

// held reads the row of a hold that is not over.
func (d *Driver) held(ctx context.Context, t *table, h driver.Hold) (l *line, now int64, err error) {
	seen, err := d.read(ctx, t, d.stored(h.Name))
	if err != nil {
		return nil, 0, err
	}
	if l = seen.rows[d.stored(h.Name)]; !l.heldAt(seen.now) || !l.is(h) {
		err = driver.ErrNotHeld
	}
	return l, seen.now, err
}

// Release ends a hold: its row is freed, or deleted, as the table's users do it. end.Keep leaves it taken.
func (d *Driver) Release(ctx context.Context, h driver.Hold, end driver.End) error {
	return d.do(ctx, "release", max(h.TTL, 5*time.Second), func(ctx context.Context, t *table) error {
		l, now, err := d.held(ctx, t, h)
		if err != nil {
			return err
		}
		s := d.statement()
		if end.Keep > 0 {
			by := l.by
			if _, _, _, own := parse(by); own {
				by = kept + strings.TrimPrefix(by, kept)
				by = by[:min(len(by), t.byChars)]
			}
			d.update(s, t, l, line{by: by, until: t.ceil(now + min(end.Keep, driver.MaxTTL).Microseconds())}, false)
		} else {
			d.free(s, t, l, now)
		}
		return one(s.exec(ctx, d.db))
	})
}

// free frees a row, or deletes it, as the table's users do it.
func (d *Driver) free(s *statement, t *table, l *line, now int64) {
	if d.lay.stays {
		d.update(s, t, l, line{by: l.by, until: t.floor(now)}, false)
	} else {
		s.add("DELETE FROM %s", d.quoted.table)
		s.add(" WHERE %s", d.unchanged(s, d.quoted.key, l))
	}
}

// one wants exactly one row to have been changed: else somebody was faster.
func one(n int64, err error) error {
	if err == nil && n != 1 {
		return fault.ErrConflict
	}
	return err
}

// Renew extends holds, many in one statement. A row that somebody else has locked is left out, so that it
// delays no other, and returns "try again".
func (d *Driver) Renew(ctx context.Context, hs []driver.Hold) []error {
	var all []error
	for some := range slices.Chunk(hs, largestBatch) {
		errs := make([]error, len(some))
		failed := d.do(ctx, "renew", task.Longest(some, 0), func(ctx context.Context, t *table) error {
			return d.renew(ctx, t, some, errs)
		})
		for _, err := range errs {
			all = append(all, cmp.Or(failed, err))
		}
	}
	return all
}

const largestBatch = 250

// renew reads the rows, extends those that nobody has locked, and reads again only if it could not extend them all.
// Each statement commits by itself, so a host that vanishes leaves no row locked.
func (d *Driver) renew(ctx context.Context, t *table, hs []driver.Hold, errs []error) error {
	keys := make([]string, len(hs))
	for i := range hs {
		keys[i] = d.stored(hs[i].Name)
	}
	before, err := d.readIn(ctx, d.db, t, skipLocked, keys...)
	if err != nil {
		return err
	}
	wanted := make([]int64, len(hs))
	byExpiry := make(map[int64][]*line)
	complete := true
	for i, h := range hs {
		wanted[i] = t.ceil(before.now + min(h.TTL, driver.MaxTTL).Microseconds())
		switch l := before.rows[keys[i]]; {
		case !l.heldAt(before.now) || !l.is(h):
			wanted[i], complete = never, false
		case l.until < wanted[i]:
			byExpiry[wanted[i]] = append(byExpiry[wanted[i]], l)
		}
	}
	for until, rows := range byExpiry {
		s := d.statement()
		d.wire.extend(s, t, rows, until)
		n, err := s.exec(ctx, d.db)
		if err != nil {
			return err
		}
		complete = complete && n == int64(len(rows))
	}
	if clear(errs); complete {
		return nil
	}
	after, err := d.read(ctx, t, keys...)
	if err != nil {
		return err
	}
	for i, h := range hs {
		switch l := after.rows[keys[i]]; {
		case !l.heldAt(after.now) || !l.is(h):
			errs[i] = driver.ErrNotHeld
		case l.until < wanted[i]:
			errs[i] = d.wrap("renew", fault.ErrConflict)
		}
	}
	return nil
}

// Attach confirms and renews a hold that another process may have taken. Its loss is noticed by Renew only.
func (d *Driver) Attach(ctx context.Context, r driver.Request) (driver.Grant, error) {
	g := driver.Grant{Sent: driver.Now(), TTL: r.TTL, Span: 1}
	err := d.Renew(ctx, []driver.Hold{r.Hold})[0]
	if err == nil {
		err = d.do(ctx, "attach", r.TTL, func(ctx context.Context, t *table) error {
			l, _, err := d.held(ctx, t, r.Hold)
			if err == nil {
				_, g.Token, _, _ = parse(l.by)
			}
			return err
		})
	}
	return g, err
}
