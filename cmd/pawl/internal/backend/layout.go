package backend

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/checkup"
	"github.com/pawl-lock/pawl/sqllock"
	"github.com/pawl-lock/pawl/sqllock/tables"
)

// layoutParams lists the URL parameters of each table layout. They are not passed to the database.
var layoutParams = map[string][]string{
	"shedlock": {"layout", "table", "clock", "tokens"},
	"plain":    {"layout", "table", "key", "value", "expires", "utc", "tokens"},
}

// openLayout opens a database whose URL has the parameter layout; without it, it returns nil.
//
//	?layout=shedlock&table=shedlock&clock=database&tokens=shedlock_tokens
//	?layout=plain&table=distributed_lock&key=lock_key&value=lock_value&expires=expire_time&utc=false&tokens=lock_tokens
//
// clock is "database", as ShedLock's usingDbTime() has it, or the zone in which services write their own clock: UTC,
// Europe/Berlin.
func openLayout(ctx context.Context, u URL, prefix string) (driver.Driver, error) {
	_, query, _ := strings.Cut(u.Text, "?")
	q, _ := url.ParseQuery(query)
	if !q.Has("layout") {
		return nil, nil
	}
	layout := q.Get("layout")
	ours, ok := layoutParams[layout]
	if !ok {
		return nil, &URLError{"unknown layout: write layout=shedlock or layout=plain, or omit it for pawl's own tables"}
	}
	location := withoutParams(u.Text, ours)
	if layout == "shedlock" {
		o := tables.ShedLock{Table: q.Get("table"), Tokens: q.Get("tokens"), Prefix: prefix}
		if clock := q.Get("clock"); clock != "" && clock != "database" {
			zone, err := time.LoadLocation(clock)
			if err != nil {
				return nil,
					&URLError{
						"clock is \"database\", or the zone in which the services write their own clock, " +
							"such as UTC or Europe/Berlin"}
			}
			o.ClientClock = zone
		}
		return openTable(ctx, u.Kind, location, o)
	}
	utc := q.Get("utc")
	if utc != "" && utc != "true" && utc != "false" {
		return nil, &URLError{"utc is true, if the others write times in UTC, or false"}
	}
	return openTable(ctx, u.Kind, location, tables.Plain{
		Table: q.Get("table"), LockKey: q.Get("key"), LockValue: q.Get("value"), ExpireTime: q.Get("expires"),
		UTC: utc == "true", Tokens: q.Get("tokens"), Prefix: prefix,
	})
}

// withoutParams removes parameters from a URL, and leaves the others as they are written.
func withoutParams(raw string, names []string) string {
	location, query, _ := strings.Cut(raw, "?")
	var rest []string
	for part := range strings.SplitSeq(query, "&") {
		name, _, _ := strings.Cut(part, "=")
		if part != "" && !slices.Contains(names, name) {
			rest = append(rest, part)
		}
	}
	if len(rest) > 0 {
		location += "?" + strings.Join(rest, "&")
	}
	return location
}

// ExamineLayout returns the reasons why the database server at raw refuses all writes, the faults of its
// replication, and the findings about the tables of fence and record. The driver of a table layout has no checks, so this runs those of sqllock, and keeps only these findings.
func ExamineLayout(ctx context.Context, raw string, ttl time.Duration) []driver.Finding {
	u, err := Parse(raw)
	if err != nil || (u.Kind != "postgres" && u.Kind != "mysql") {
		return nil
	}
	_, query, _ := strings.Cut(u.Text, "?")
	q, _ := url.ParseQuery(query)
	d, err := sqllock.OpenExisting(withoutParams(u.Text, layoutParams[q.Get("layout")]), nil)
	if err != nil {
		return nil
	}
	defer d.Close()
	found := d.Examine(ctx, ttl)
	examined := slices.ContainsFunc(found, func(f driver.Finding) bool { return f.Check == "tables" })
	if !examined { // A layout may work on a server that sqllock refuses.
		return nil
	}
	return slices.DeleteFunc(found, func(f driver.Finding) bool {
		refusesWrites := f.Level == driver.Failure && (f.Check == "role" || f.Check == checkup.Writes)
		ofEveryLayout := []string{checkup.Replication, checkup.BinaryLog, checkup.Fence, checkup.Record, checkup.Exposure}
		return !refusesWrites && !slices.Contains(ofEveryLayout, f.Check)
	})
}

// dialects maps each kind of SQL backend to its dialect.
var dialects = map[string]sqllock.Dialect{"postgres": sqllock.PostgreSQL, "mysql": sqllock.MySQL, "sqlite": sqllock.SQLite}

// openTable opens the table of a layout. pawl does not create it, since it belongs to another library.
func openTable(ctx context.Context, kind, location string, l tables.Layout) (driver.Driver, error) {
	d, err := tables.Open(ctx, location, l)
	if errors.Is(err, sqllock.ErrNoTables) {
		statements, _ := tables.Schema(dialects[kind], l) // Open has accepted the layout.
		return nil, &MissingTableError{Statements: strings.TrimSpace(statements), err: err}
	}
	return opened(d, err)
}

// MissingTableError reports that a table of a layout does not exist.
type MissingTableError struct {
	Statements string // the SQL that creates the layout's tables
	err        error
}

func (e *MissingTableError) Error() string { return e.err.Error() }
func (e *MissingTableError) Unwrap() error { return e.err }
