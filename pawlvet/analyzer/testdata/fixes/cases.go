package fixes

import (
	"context"
	"database/sql"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/redis/go-redis/v9"
)

func unlock(ctx context.Context, m *pawl.Mutex, work func() error) error {
	lease, err := m.Lock(ctx) // want `leaked-lease`
	if err != nil {
		return err
	}
	if err := work(); err != nil {
		return err
	}
	return lease.Unlock()
}

func parameters(ctx context.Context, m *pawl.Mutex, db *sql.DB) error {
	return fence.Do(ctx, db, m, func(locked context.Context, tx *sql.Tx) error {
		_, err := db.ExecContext(ctx, "DELETE FROM jobs") // want `outer-context` `outer-pool`
		return err
	})
}

func expiry(ctx context.Context, rdb *redis.Client) {
	if rdb.SetNX(ctx, "a", 1, 0).Val() { // want `setnx-expire`
		rdb.Expire(ctx, "a", 10*time.Second)
		defer rdb.Del(ctx, "a") //pawlvet:ignore
	}
}

// The rest is reported without a fix, which could do harm.

func holdsUntilTheProcessEnds(ctx context.Context, m *pawl.Mutex) (int64, error) {
	lease, err := m.Lock(ctx) // want `leaked-lease`
	if err != nil {
		return 0, err
	}
	return lease.Token(), nil
}

func holdsAfterSuccess(ctx context.Context, m *pawl.Mutex, start func() error) error {
	lease, err := m.Lock(ctx) // want `leaked-lease`
	if err != nil {
		return err
	}
	if start() == nil {
		return nil
	}
	return lease.Unlock()
}

func expiryIsComputedLater(ctx context.Context, rdb *redis.Client, seconds int) {
	var ttl time.Duration
	if rdb.SetNX(ctx, "b", 1, 0).Val() { // want `setnx-expire`
		ttl = time.Duration(seconds) * time.Second
		rdb.Expire(ctx, "b", ttl)
		defer rdb.Del(ctx, "b") //pawlvet:ignore
	}
}

func tryLockAndReleaseByExpiry(ctx context.Context, rdb *redis.Client, work func()) {
	if !rdb.SetNX(ctx, "c", 1, 0).Val() { // want `setnx-expire`
		return
	}
	work()
	rdb.Expire(ctx, "c", time.Second)
}

func tryLockWithOptionalExpiry(ctx context.Context, rdb *redis.Client, expires bool) {
	if rdb.SetNX(ctx, "d", 1, 0).Val() && expires { // want `setnx-expire`
		rdb.Expire(ctx, "d", time.Second)
	}
}

func tryLockWithRoundedExpiry(ctx context.Context, rdb *redis.Client) {
	if rdb.SetNX(ctx, "e", 1, 0).Val() { // want `setnx-expire`
		rdb.Expire(ctx, "e", 30) // go-redis sends one second, but SetNX would send one millisecond
	}
}

func mayOutliveTheLock(ctx context.Context, m *pawl.Mutex, db *sql.DB, start func(context.Context) error) error {
	return fence.Do(ctx, db, m, func(locked context.Context, tx *sql.Tx) error {
		err := start(ctx) // want `outer-context`
		if err != nil {
			db.ExecContext(ctx, "INSERT INTO failures DEFAULT VALUES") // want `outer-context` `outer-pool`
		}
		return err
	})
}

func rowsAreOpen(ctx context.Context, m *pawl.Mutex, db *sql.DB) error {
	return fence.Do(ctx, db, m, func(ctx context.Context, tx *sql.Tx) error {
		rows, _ := tx.QueryContext(ctx, "SELECT id FROM jobs")
		defer rows.Close()
		_, err := db.ExecContext(ctx, "DELETE FROM jobs") // want `outer-pool`
		return err
	})
}
