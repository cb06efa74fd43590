package plain

import (
	"context"

	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/redislock/internal/format1"
)

// Migrate implements pawl migrate (docs/operations/upgrading.md): in this layout only the tokens have moved. It is
// for modules of this tree, since the type of the items is internal.
func (d *Driver) Migrate(ctx context.Context, dryRun bool, report func(migration.Item)) error {
	l := format1.Layout{Server: d.server, Prefix: d.layout.prefix,
		Tokens: func(name string) []string { return []string{own("token", d.layout.prefix+name)} }}
	return l.Migrate(ctx, dryRun, report)
}
