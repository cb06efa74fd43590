package backend

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
)

// Migrate copies the data of stored format 1 on the Redis at raw, on each member of a quorum, or in its default
// database if raw is the default directory. timeout bounds connecting to a server, and the wait for each response. For
// other backends it returns errors.ErrUnsupported.
func Migrate(ctx context.Context, raw, prefix string, timeout time.Duration, dryRun bool,
	report func(migration.Item)) (err error) {
	urls := []string{raw}
	if kind := Kind(raw); kind == "redlock" {
		urls, _, err = members(raw)
		if err != nil {
			return err
		}
	} else if kind == "file" {
		return migrateDefault(ctx, raw, dryRun, report)
	} else if kind != "redis" {
		return errors.ErrUnsupported
	}
	migrate := func(url string) error {
		connecting, stop := context.WithTimeout(ctx, timeout)
		defer stop()
		d, err := openRedis(connecting, url, prefix)
		if err != nil {
			return err
		}
		defer d.Close()

		ctx, stop := callctx.WithProgressTimeout(ctx, timeout)
		defer stop()
		return d.(interface {
			Migrate(context.Context, bool, func(migration.Item)) error
		}).Migrate(ctx, dryRun, report)
	}
	for _, url := range urls {
		if failed := migrate(url); failed != nil {
			err = errors.Join(err, newOpenError(url, failed))
		}
	}
	return err
}
