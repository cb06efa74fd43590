package redislock

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// This file backs up the earlier results in one of the running clients, when backups begin.
//
// Nobody has asked for that, and the process and the server are the application's. So no result leaves the server, and
// the client's memory does not grow with their number. It first measures the backups of a primary, and writes them only
// if the primary can spare the memory. Otherwise it leaves them to pawl migrate.

const (
	// secondPassDelay outlasts the time in which other processes still store results without a backup.
	secondPassDelay = 12 * time.Second

	// The claim says which client makes the passes, or that they are done.
	claimTTL, doneTTL = 5 * time.Minute, time.Hour
	claimDone         = "done"
	claimPoll         = 10 * time.Second

	// maxListed is how many missing backups a pass remembers. If there are more, it finds them with another scan.
	maxListed = 1000
)

var (
	errClaimed = errors.New("another client backs up the results")

	errNoRoom     = invalid("their backups need more memory than the server can spare: run pawl migrate")
	errHiddenRoom = invalid("the server does not show whether it has room for their backups: run pawl migrate")
)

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

	err := d.backUpTwice(ctx)
	switch err {
	case nil:
		_, err = d.server.Do(ctx, server.Request{Keys: key, Args: []string{"SET", claimDone, "PX", millis(doneTTL)}})
	case errHiddenRoom: // The next client may have a user who sees the limit.
		d.server.Do(ctx, server.Request{Keys: key, Args: []string{"DEL"}})
	}
	return err
}

func (d *Driver) backUpTwice(ctx context.Context) error {
	if err := d.backUpWhereHarmless(ctx); err != nil {
		return err
	}
	if !task.Sleep(ctx, secondPassDelay) {
		return context.Cause(ctx)
	}
	return d.backUpWhereHarmless(ctx)
}

// backUpWhereHarmless makes one pass over each primary. One that lacks room does not stop the others.
func (d *Driver) backUpWhereHarmless(ctx context.Context) (refusal error) {
	prefix := d.ownKeyPrefix("")
	if d.layout.redisson { // The clients of every Options.Prefix share the claim.
		prefix = ownPrefix + "{"
	}
	primaries, err := d.server.Primaries(ctx)
	if err != nil {
		return err
	}

	for _, primary := range primaries {
		switch err := d.backUpPrimary(ctx, primary, prefix); err {
		case nil:
		case errNoRoom, errHiddenRoom:
			refusal = err
		default:
			return err
		}
	}
	return refusal
}

func (d *Driver) backUpPrimary(ctx context.Context, primary server.Primary, prefix string) error {
	room, err := primary.Room(nil)
	if err != nil {
		return err
	}

	missing := &missingBackups{}
	err = primary.Scan(ctx, prefix, func(c server.Contents) error {
		switch err := d.measure(ctx, c, missing); {
		case err != nil, missing.size <= room.Spare():
			return err
		case room.Hidden:
			return errHiddenRoom
		}
		return errNoRoom
	})

	switch {
	case err != nil:
		return err
	case missing.count <= maxListed:
		return d.backUp(ctx, missing.listed)
	}
	return primary.Scan(ctx, prefix, func(c server.Contents) error { return d.backUp(ctx, c) })
}

// missingBackups is what a pass has found to do on one primary.
type missingBackups struct {
	mu     sync.Mutex
	count  int
	size   int64           // that they will take
	listed server.Contents // the first maxListed of them
}

// add counts the backup of a result that has so many bytes. list adds its key to the contents.
func (m *missingBackups) add(lock string, result int, list func(*server.Contents)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.count, m.size = m.count+1, m.size+backupSize(lock, result)
	if m.count <= maxListed {
		list(&m.listed)
	}
}

// measure adds to missing what backUp would write for c.
func (d *Driver) measure(ctx context.Context, c server.Contents, missing *missingBackups) error {
	err := each(ctx, c.Misplaced, func(m server.Misplaced) error {
		size, err := d.relocate(ctx, m, measureMisplaced)
		if size > 0 {
			missing.add(m.Lock, size, func(c *server.Contents) { c.Misplaced = append(c.Misplaced, m) })
		}
		return err
	})
	if err != nil {
		return err
	}

	return each(ctx, c.Locks, func(lock string) error {
		reply, err := d.server.Do(ctx, server.Request{Script: findResult, Keys: []string{lock}, Args: []string{"length"}})
		if reply.At(0).String() == "unsaved" {
			missing.add(lock, int(reply.At(1).Int()), func(c *server.Contents) { c.Locks = append(c.Locks, lock) })
		}
		return err
	})
}

// backUp writes the backups that the results of c lack.
func (d *Driver) backUp(ctx context.Context, c server.Contents) error {
	err := each(ctx, c.Misplaced, func(m server.Misplaced) error {
		_, err := d.relocate(ctx, m, copyMisplaced)
		return err
	})
	if err != nil {
		return err
	}

	return each(ctx, c.Locks, func(lock string) error {
		const noExpiry = "0" // Only the report of pawl migrate needs it.
		_, err := d.server.Do(ctx, server.Request{Script: saveResult, Keys: []string{lock}, Args: []string{noExpiry}})
		return err
	})
}
