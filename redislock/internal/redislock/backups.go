package redislock

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/callctx"
	"github.com/pawl-lock/pawl/internal/drivers/migration"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file backs up the results that were stored without a backup: for pawl migrate, and in one of the running clients
// when backups begin.
//
// On a full server each new backup evicts other keys, and the results that still lack one are the oldest. So all results
// are read before any backup is written. One that is evicted meanwhile gets its backup from what was read.

var (
	findResult = server.Load(files, "find_result").ReadingBackups()
	saveResult = server.Load(files, "save_result").WithBackups()
	moveBackup = server.Load(files, "move_backup").WithBackups()
)

// maxKeptValues limits the bytes of results that are kept in memory. Further ones are saved first.
const maxKeptValues = 256 << 20

// misplaced says what to do with a backup that is in the place for a cluster, on a server that is none.
type misplaced string

const (
	copyMisplaced misplaced = "copy" // its writer may still be running
	moveMisplaced misplaced = "move"
)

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

// backUpResults gives a backup to each result whose key begins with prefix. If a server has no room for them, it returns
// driver.ErrInvalid and writes none.
func (d *Driver) backUpResults(ctx context.Context, prefix string, what misplaced, report func(migration.Item)) error {
	run := &backupRun{Driver: d, report: report}
	primaries, err := d.server.ScanContents(ctx, prefix)
	if err != nil {
		return err
	}

	var all []unsavedResult
	for _, p := range primaries {
		if err := run.relocate(ctx, p.Misplaced, what); err != nil {
			return err
		}
		unsaved, err := run.find(ctx, p.Keys)
		if err == nil {
			err = checkRoom(unsaved, p.Room)
		}
		if err != nil {
			return err
		}
		all = append(all, unsaved...)
	}

	slices.SortStableFunc(all, func(a, b unsavedResult) int { return cmp.Compare(len(a.value), len(b.value)) })
	return each(ctx, all, func(r unsavedResult) error { return run.save(ctx, r) })
}

func (run *backupRun) relocate(ctx context.Context, indexes map[string]string, what misplaced) error {
	return each(ctx, slices.Collect(maps.Keys(indexes)), func(lock string) error {
		reply, err := run.server.Do(ctx, server.Request{Script: moveBackup, Keys: []string{lock, indexes[lock]}, Args: []string{string(what)}})
		if reply.Int() == 1 {
			run.reportOf(lock, migration.Copied)
		}
		return err
	})
}

// find reads the results among keys, and returns those without a backup.
func (run *backupRun) find(ctx context.Context, keys []string) (unsaved []unsavedResult, _ error) {
	slices.Sort(keys)
	locks := slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return !strings.HasSuffix(key, "}") })
	err := each(ctx, locks, func(lock string) error {
		reply, err := run.server.Do(ctx, server.Request{Script: findResult, Keys: []string{lock}})
		switch value := reply.At(1).String(); reply.At(0).String() {
		case "saved":
			run.reportOf(lock, migration.Present)
		case "unsaved":
			r := unsavedResult{lock: lock, expiry: reply.At(2).String(), size: server.BackupSize(lock, len(value)+recordOverhead)}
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

// recordOverhead is what the record of a result has besides its value.
const recordOverhead = 40

// checkRoom returns an error if the backups would not fit. If they fit without an eviction, it forgets the values: a
// result that is missing later has then been deleted, and must not come back.
func checkRoom(unsaved []unsavedResult, room server.Room) error {
	var need int64
	for _, r := range unsaved {
		need += r.size
	}
	switch {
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

const (
	// secondPassDelay outlasts the time in which other processes still store results without a backup.
	secondPassDelay = 12 * time.Second

	// The claim says which client makes the passes, or that they are done.
	claimTTL, doneTTL = 5 * time.Minute, time.Hour
	claimDone         = "done"
	claimPoll         = 10 * time.Second
)

var errClaimed = errors.New("another client backs up the results")

// backUpEarlierResults returns when this client or another has backed up all results, or a retry is of no use.
func (d *Driver) backUpEarlierResults() {
	id, log := rand.Text(), cmp.Or(d.layout.opts.Logger, slog.Default())
	for retries := 0; ; retries++ {
		err := d.claimAndBackUp(d.server.Life, id)
		if server.PermanentClass(err) != nil {
			log.Warn("pawl: the results from before the first backup may be evicted", "error", err)
			return
		}

		delay := task.Backoff(time.Second, 10*time.Minute, retries)
		if err == errClaimed {
			delay = claimPoll
		}
		if err == nil || !task.Sleep(d.server.Life, delay) {
			return
		}
	}
}

func (d *Driver) claimAndBackUp(ctx context.Context, id string) error {
	key := []string{d.server.BackupClaimKey()}
	if _, err := d.server.Do(ctx, server.Request{Keys: key, Args: []string{"SET", id, "NX", "PX", millis(claimTTL)}}); err != nil {
		return err
	}
	switch owner, err := d.server.Read(ctx, "GET", key[0]); {
	case err != nil, owner.String() == claimDone:
		return err
	case owner.String() != id && owner.Value != nil: // A full server may have evicted it.
		return errClaimed
	}

	prefix, ignore := d.ownKeyPrefix(""), func(migration.Item) {}
	if d.layout.redisson { // The clients of every Options.Prefix share the claim.
		prefix = ownPrefix + "{"
	}
	if err := d.backUpResults(ctx, prefix, copyMisplaced, ignore); err != nil || !task.Sleep(ctx, secondPassDelay) {
		return err
	}
	if err := d.backUpResults(ctx, prefix, copyMisplaced, ignore); err != nil {
		return err
	}
	_, err := d.server.Do(ctx, server.Request{Keys: key, Args: []string{"SET", claimDone, "PX", millis(doneTTL)}})
	return err
}
