package redislock

import (
	"context"

	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// The results that were stored before backups began have none. One of the running clients adds them if that is harmless
// (backups_client.go), and pawl migrate does so wherever they fit (backups_migrate.go). This file has what both use.

var (
	findResult = server.Load(files, "find_result").ReadingBackups()
	saveResult = server.Load(files, "save_result").WithBackups()
	moveBackup = server.Load(files, "move_backup").WithBackups()
)

// backupSize estimates the memory of the backup of a result that has so many bytes.
func backupSize(lock string, result int) int64 {
	const recordOverhead = 40
	return server.BackupSize(lock, result+recordOverhead)
}

// relocation says what to do with a backup that is in the place for a cluster, on a server that is none.
type relocation string

const (
	measureMisplaced relocation = "measure"
	copyMisplaced    relocation = "copy" // its writer may still be running
	moveMisplaced    relocation = "move"
)

// relocate returns the bytes of the record that was missing in the right place, or 0 if none was.
func (d *Driver) relocate(ctx context.Context, m server.Misplaced, how relocation) (int, error) {
	reply, err := d.server.Do(ctx, server.Request{Script: moveBackup, Keys: []string{m.Lock, m.Index}, Args: []string{string(how)}})
	return int(reply.Int()), err
}

// each calls f for some of xs at a time, until one call fails.
func each[X any](ctx context.Context, xs []X, f func(X) error) error {
	failed, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	task.Each(xs, wire.MaxInFlight/2, func(_ int, x X) {
		if failed.Err() != nil {
			return
		}
		if err := f(x); err != nil {
			fail(err)
		}
		callctx.ReportProgress(ctx)
	})
	return context.Cause(failed)
}
