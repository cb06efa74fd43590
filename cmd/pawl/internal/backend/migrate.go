package backend

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/internal/migration"
)

// Migrate copies what commit 6ad6850 stored on the Redis at raw, or on each member of a quorum. timeout bounds
// connecting to a server. For other backends it returns errors.ErrUnsupported.
func Migrate(ctx context.Context, raw, prefix string, timeout time.Duration, dryRun bool,
	report func(migration.Item)) (err error) {
	urls := []string{raw}
	if kind := Kind(raw); kind == "redlock" {
		if urls, _, err = members(raw); err != nil {
			return err
		}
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
		return d.(interface {
			Migrate(context.Context, bool, func(migration.Item)) error
		}).Migrate(ctx, dryRun, report)
	}
	for _, url := range urls {
		if failed := migrate(url); failed != nil {
			err = errors.Join(err, &openError{url, failed})
		}
	}
	return err
}
