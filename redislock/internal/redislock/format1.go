package redislock

import (
	"context"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/redislock/internal/format1"
)

// format1Layout maps the names of stored format 1 to the keys of l. prefix is Options.Prefix without its default, and own
// is the prefix of the keys that belong to no name.
func format1Layout(l *layout, prefix, own string) *format1.Layout {
	return &format1.Layout{
		Server: l.server, Prefix: prefix, Own: own,
		Tokens: func(name string) []string {
			keys := []string{l.name(driver.Once, name).own + ":token"}
			if l.redisson { // format 1 has one key for all kinds
				keys = append(keys, l.name(driver.Exclusive, name).own+":token")
			}
			return keys
		},
		Lock: func(kind driver.Kind, name string) string {
			if n := l.name(kind, name); n.main == "" {
				return n.own
			}
			return ""
		},
	}
}

// Migrate implements pawl migrate (docs/operations/upgrading.md). It is for modules of this tree, since the type of
// the items is internal.
func (d *Driver) Migrate(ctx context.Context, dryRun bool, report func(migration.Item)) error {
	if err := d.format1.Migrate(ctx, dryRun, report); err != nil {
		return err
	}
	run := &backupRun{Driver: d, report: report}
	if dryRun {
		return run.preview(ctx)
	}
	return run.backUpAll(ctx)
}

// NeedsMigration reports whether the server has data of stored format 1 that pawl migrate has not copied, as far as the
// keys of the mutex name and of all tokens show that. It sends one or two requests and writes nothing. It sees only the
// keys that the user may read, and in a cluster only those of name.
func (d *Driver) NeedsMigration(ctx context.Context, name string) (bool, error) {
	if d.layout.redisson { // both formats have the same mutexes
		return false, nil
	}
	return d.format1.Used(ctx, name)
}
