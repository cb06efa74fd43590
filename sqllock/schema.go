package sqllock

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/sqllock/internal/fault"
)

// layout is the version of the tables. A database with another one is refused.
const layout = 2

// CreateSchema creates the tables that do not exist yet. It needs the right to create tables only if one is missing,
// may be called at any time and by several processes at once, and waits, until ctx ends, for whoever keeps the database
// locked. A table of the same name with other columns is an error that shows the difference. [Open] calls it.
func (d *Driver) CreateSchema(ctx context.Context) error {
	if err := d.life.Ready(ctx); err != nil {
		return err
	}
	ctx, cancel := d.life.Bound(ctx, never)
	defer cancel()
	if err := fault.Retry(ctx, func() error { return d.db.PingContext(ctx) }); err != nil {
		return d.wrap("connect", err)
	}
	return d.wrap("create the tables", fault.Retry(ctx, func() error {
		if missing, err := d.checkTables(ctx); err != nil || !missing {
			return err
		}
		for statement := range strings.SplitSeq(d.sections["schema"], ";\n") {
			if _, err := d.db.ExecContext(ctx, statement); err != nil {
				return err
			}
		}
		_, err := d.checkTables(ctx)
		return err
	}))
}

// checkTables compares the tables that exist with what schema wants.
func (d *Driver) checkTables(ctx context.Context) (missing bool, err error) {
	for _, word := range []string{"lock", "process", "state"} {
		table := tables(d.opts)[word]
		have := make(map[string]string) // what each column is
		rows, err := d.sql.fields(ctx, table)
		err = scanAll(rows, err, func(scan func(...any) error) error {
			var name, is string
			err := scan(&name, &is)
			have[strings.ToLower(name)] = strings.ToLower(is)
			return err
		})
		if err != nil {
			return false, err
		}
		if len(have) == 0 {
			missing = true
			continue
		}
		want := wanted(d.sections["schema"], d.kind.Quote(table))
		if diff := difference(have, want); diff != "" {
			return false, fmt.Errorf("the table %s does not fit (%s): set Options.Table to another name, "+
				"or drop this table while no program uses it: %w", table, diff, driver.ErrInvalid)
		}
	}
	if missing {
		return true, nil
	}
	rows, err := d.ask(ctx, "SELECT one FROM "+d.kind.Quote(tables(d.opts)["state"]))
	missing = true
	err = scanAll(rows, err, func(func(...any) error) error { missing = false; return nil })
	return missing, err
}

// Schema returns the DDL that CreateSchema runs, for those who create tables by themselves. opts may be nil.
func Schema(dialect Dialect, opts *Options) (string, error) {
	o, err := opts.filled()
	if err != nil {
		return "", err
	}
	d := &Driver{kind: dialect, opts: o}
	if err := d.speak(); err != nil {
		return "", err
	}
	return d.sections["schema"] + "\n", nil
}

var column = regexp.MustCompile(`(?m)^\t(\w+) +(\w+)([^,\n-]*)`)

// wanted reads the columns of a table out of the schema's text, so that they are written down once.
func wanted(schema, quoted string) map[string]string {
	_, rest, _ := strings.Cut(schema, "CREATE TABLE IF NOT EXISTS "+quoted+" (")
	body, _, _ := strings.Cut(rest, "\n)")
	out := make(map[string]string)
	for _, m := range column.FindAllStringSubmatch(body, -1) {
		out[m[1]] = strings.ToLower(m[2])
		for _, more := range []string{" not null", " primary key"} {
			if strings.Contains(strings.ToLower(m[3]), more) {
				out[m[1]] += more
			}
		}
	}
	return out
}

// difference says in words how the columns differ; "" if they do not.
func difference(have, want map[string]string) string {
	var diffs []string
	for name, is := range want {
		if have[name] == "" {
			diffs = append(diffs, "column "+name+" is missing")
		} else if have[name] != is {
			diffs = append(diffs, fmt.Sprintf("column %s is %s, not %s", name, have[name], is))
		}
	}
	for name, is := range have {
		if want[name] == "" && strings.Contains(is, "not null") {
			diffs = append(diffs, "column "+name+" is not known")
		}
	}
	slices.Sort(diffs)
	return strings.Join(diffs, ", ")
}
