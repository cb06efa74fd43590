package backend

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/redislock"
)

// Migrate copies the data of stored format 1 on the Redis at raw, on each member of a quorum, or in its default
// database if raw is the default directory. timeout bounds connecting to a server. For other backends it returns
// errors.ErrUnsupported.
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

// NeedsMigration is that of redislock for a majority of the members, which overlaps that of any old hold.
func (q quorum) NeedsMigration(ctx context.Context, name string) (bool, error) {
	type result struct {
		needed bool
		err    error
	}
	results := make(chan result, len(q.members))
	for _, m := range q.members {
		go func() {
			var r result
			var d *redislock.Driver
			d, r.err = m.(*member).get(ctx)
			if r.err == nil {
				r.needed, r.err = d.NeedsMigration(ctx, name)
			}
			results <- r
		}()
	}
	var err error
	missing := len(q.members)/2 + 1
	for range q.members {
		r := <-results
		if r.needed {
			return true, nil
		}
		if r.err != nil {
			err = r.err
			continue
		}
		missing--
		if missing == 0 {
			return false, nil
		}
	}
	return false, err
}
