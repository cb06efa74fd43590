package redislock

import (
	"context"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/redislock/internal/format1"
)

// newDetector maps the names of stored format 1 to the keys of l. prefix is Options.Prefix without its default, and own
// is the prefix of the keys that belong to no name.
func newDetector(l *layout, prefix, own string) *format1.Detector {
	return &format1.Detector{Logger: l.opts.Logger, Layout: format1.Layout{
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
	}}
}

// Enter makes a place. It does no I/O. The driver's first attempt is followed by the check of [Driver.NeedsMigration],
// and Options.Logger gets a warning if that finds anything.
func (d *Driver) Enter(ctx context.Context, r driver.Request) (driver.Place, error) {
	p, err := d.common.Enter(ctx, r)
	if err != nil {
		return nil, err
	}
	return d.format1.Wrap(p, &r.Hold), nil
}

// Migrate implements pawl migrate (docs/internals/older-commits.md). It is for modules of this tree, since the type of
// the items is internal.
func (d *Driver) Migrate(ctx context.Context, dryRun bool, report func(migration.Item)) error {
	return d.format1.Migrate(ctx, dryRun, report)
}

// NeedsMigration reports whether processes of stored format 1, which do not exclude this one from the mutex name, have
// used the server since the last pawl migrate. It sends one or two requests and writes nothing. It sees only the keys
// that the user may read, and in a cluster only those of name. It replaces the driver's automatic check.
func (d *Driver) NeedsMigration(ctx context.Context, name string) (bool, error) {
	if d.layout.redisson { // both formats have the same mutexes
		return false, nil
	}
	return d.format1.Check(ctx, name)
}
