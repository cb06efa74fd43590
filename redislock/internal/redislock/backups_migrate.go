package redislock

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// This file backs up the earlier results for pawl migrate.
//
// On a full server each new backup evicts other keys, and the results that still lack one are the oldest. So all results
// are read before any backup is written. One that is evicted meanwhile gets its backup from what was read.

// maxKeptValues limits the bytes of results that are kept in memory. Further ones are saved first.
const maxKeptValues = 256 << 20

// backupRun is one pass over all results.
type backupRun struct {
	*Driver
	report func(migration.Item)

	mu   sync.Mutex // guards the calls of report, and kept
	kept int        // bytes of values
}

// unsavedResult is a result without a backup.
type unsavedResult struct {
	lock, expiry string
	size         int64
	value        []string // one, or none if it was not kept
}

// preview reports the results that lack a backup and may be evicted. It writes nothing, and pawl doctor uses it too.
func (run *backupRun) preview(ctx context.Context) error {
	if kept, err := run.server.KeepsBackups(ctx); !kept {
		return err
	}
	primaries, err := run.server.Primaries(ctx)
	if err != nil {
		return err
	}

	for _, primary := range primaries {
		if err := run.previewPrimary(ctx, primary); err != nil {
			return err
		}
	}
	return nil
}

func (run *backupRun) previewPrimary(ctx context.Context, primary server.Primary) error {
	if needed, err := primary.NeedsBackups(); err != nil || !needed {
		return err
	}
	return primary.Scan(ctx, run.ownKeyPrefix(""), func(c server.Contents) error {
		for _, lock := range primary.WithoutBackup(ctx, c.Locks, "done") {
			run.reportOf(lock, migration.Copied)
		}
		return nil
	})
}

// backUpAll gives a backup to each result. If a server has no room for them, it returns driver.ErrInvalid and writes none.
func (run *backupRun) backUpAll(ctx context.Context) error {
	if kept, err := run.server.BeginBackups(ctx); !kept {
		return err
	}
	if err := run.server.SweepAll(); err != nil {
		return err
	}
	primaries, err := run.server.Primaries(ctx)
	if err != nil {
		return err
	}

	var all []unsavedResult
	for _, primary := range primaries {
		unsaved, err := run.prepare(ctx, primary)
		if err != nil {
			return err
		}
		all = append(all, unsaved...)
	}

	slices.SortStableFunc(all, func(a, b unsavedResult) int { return cmp.Compare(len(a.value), len(b.value)) })
	return each(ctx, all, func(r unsavedResult) error { return run.save(ctx, r) })
}

// prepare moves the misplaced backups of a primary, and returns its results without a backup if it has room for them.
func (run *backupRun) prepare(ctx context.Context, primary server.Primary) ([]unsavedResult, error) {
	var locks, backups []string
	err := primary.Scan(ctx, run.ownKeyPrefix(""), func(c server.Contents) error {
		locks, backups = append(locks, c.Locks...), append(backups, c.Backups...)
		return each(ctx, c.Misplaced, func(m server.Misplaced) error {
			size, err := run.relocate(ctx, m, moveMisplaced)
			if size > 0 {
				run.reportOf(m.Lock, migration.Copied)
			}
			return err
		})
	})
	if err != nil {
		return nil, err
	}

	slices.Sort(locks)
	unsaved, err := run.find(ctx, slices.Compact(locks))
	if err != nil {
		return nil, err
	}
	room, err := primary.Room(backups)
	if err != nil {
		return nil, err
	}
	return unsaved, checkRoom(unsaved, room, migration.StatedRoom(ctx))
}

// find reads the results of locks, and returns those without a backup.
func (run *backupRun) find(ctx context.Context, locks []string) (unsaved []unsavedResult, _ error) {
	err := each(ctx, locks, func(lock string) error {
		reply, err := run.server.Do(ctx, server.Request{Script: findResult, Keys: []string{lock}})
		switch value := reply.At(1).String(); reply.At(0).String() {
		case "saved":
			run.reportOf(lock, migration.Present)
		case "unsaved":
			r := unsavedResult{lock: lock, expiry: reply.At(2).String(), size: backupSize(lock, len(value))}
			run.mu.Lock()
			defer run.mu.Unlock()
			if run.kept+len(value) <= maxKeptValues {
				run.kept, r.value = run.kept+len(value), []string{value}
			}
			unsaved = append(unsaved, r)
		}
		return err
	})
	return unsaved, err
}

// checkRoom returns an error if the backups would not fit. stated is the room of a server that hides its limit, as the
// operator has given it. If they fit without an eviction, it forgets the values: a result that is missing later has then
// been deleted, and must not come back.
func checkRoom(unsaved []unsavedResult, room server.Room, stated int64) error {
	var need int64
	for _, r := range unsaved {
		need += r.size
	}
	switch {
	case room.Hidden && need > max(stated, room.Spare()):
		return invalid("the backups of %d results need about %d MB, which the server cannot evict, and it hides its memory limit: "+
			"run pawl migrate as a user who may run INFO, or make sure that each server has that much room, and pass --room %[2]d",
			len(unsaved), need>>20+1)
	case room.Hidden:
	case need <= room.Free/2: // The other half allows for the application's writes, and for the estimate.
		for i := range unsaved {
			unsaved[i].value = nil
		}
	case need > max(room.Free+room.Evictable, 0):
		return invalid("the backups of %d results need about %d kB, which the server cannot evict, and it has room for %d kB: "+
			"raise its maxmemory, and then run pawl migrate", len(unsaved), need>>10+1, max(room.Free+room.Evictable, 0)>>10)
	}
	return nil
}

func (run *backupRun) save(ctx context.Context, r unsavedResult) error {
	reply, err := run.server.Do(ctx, server.Request{Script: saveResult, Keys: []string{r.lock}, Args: append([]string{r.expiry}, r.value...)})
	switch {
	case err != nil:
	case reply.Int() == 1:
		run.reportOf(r.lock, migration.Copied)
	default:
		run.reportOf(r.lock, migration.Vanished)
	}
	return err
}

func (run *backupRun) reportOf(lock string, state migration.State) {
	run.mu.Lock()
	defer run.mu.Unlock()
	name := strings.TrimSuffix(strings.TrimPrefix(lock, run.ownKeyPrefix("")), "}")
	run.report(migration.Item{Name: name, What: migration.Backup, State: state})
}
