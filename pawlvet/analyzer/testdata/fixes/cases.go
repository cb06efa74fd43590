package fixes

import (
	"context"
	"database/sql"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/redis/go-redis/v9"
)

func unlock(ctx context.Context, m *pawl.Mutex) error {
	lease, err := m.Lock(ctx) // want `leaked-lease`
	if err != nil {
		return err
	}
	return lease.Err()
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
