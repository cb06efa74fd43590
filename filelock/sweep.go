//go:build linux || darwin || freebsd

package filelock

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"strings"
	"time"
)

const (
	sweepSample      = 16               // a sweep ends after this many live files in a row
	minSweepInterval = time.Second      // between the sweeps of a driver in use
	sweepDelayByFile = time.Millisecond // added for each file, since a sweep reads the whole directory
	filesPerDeadPipe = 1000             // about the most files that are read to delete one FIFO
)

// sweepIfDue starts a sweep in the background now and then. Close sweeps too, which covers short-lived processes.
func (d *Driver) sweepIfDue() {
	d.sweeps.StartIfDue(d.life, 0, func() {
		files := d.sweepAndLog()
		d.sweeps.Postpone(minSweepInterval + time.Duration(files)*sweepDelayByFile)
	})
}

// sweepAndLog runs a sweep, and returns the number of files in the directory.
func (d *Driver) sweepAndLog() int {
	files, err := d.sweep(d.life)
	if d.life.Err() == nil && !errors.Is(err, fs.ErrNotExist) { // Nothing accumulates in a directory that was deleted.
		d.sweepFailures.Note(nil, "filelock", err)
	}
	return files
}

// sweep deletes expired records and what killed processes have left. It samples files at random for as long as it finds
// garbage, so that stays a small share of them. It returns the number of files in the directory.
func (d *Driver) sweep(ctx context.Context) (files int, err error) {
	ctx, cancel := context.WithTimeout(ctx, backgroundTimeout)
	defer cancel()
	dir, err := os.Open(d.dir)
	if err != nil {
		return 0, err
	}
	names, _ := dir.Readdirnames(-1)
	dir.Close()
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	err = d.sweepRecords(ctx, names)
	d.sweepPipes(ctx, names) // Last, because in a large directory it can use up the time.
	return len(names), err
}

// sweepRecords returns the first error of deleting an expired record.
func (d *Driver) sweepRecords(ctx context.Context, names []string) (failed error) {
	live := 0
	for _, name := range names {
		if live == sweepSample || ctx.Err() != nil {
			break
		}
		if !strings.HasPrefix(name, recordPrefix) {
			continue
		}

		r, err1 := d.peekRecord(name) // without the lock file, so that live records delay nobody
		m, err2 := now()
		switch {
		case err1 != nil, err2 != nil, r.Free():
			// The file is gone, an application's, or keeps a raised token. It says nothing about the share of garbage.
		case len(r.Holds) > 0 && r.End() <= m.Now:
			live = 0
			if _, err := d.inspect(ctx, name, ""); ctx.Err() == nil {
				failed = cmp.Or(failed, err)
			}
		default:
			live++
		}
	}
	return failed
}

// sweepPipes cleans every record if it finds enough FIFOs of dead processes. They are deleted last: each is the proof of
// death for the records that refer to it.
func (d *Driver) sweepPipes(ctx context.Context, names []string) {
	var dead []string
	live := 0
	for _, name := range names {
		process, isPipe := processOf(name)
		switch {
		case !isPipe || live == sweepSample:
		case d.dead(process):
			dead = append(dead, process)
		default:
			live++
		}
	}
	if len(dead) <= len(names)/filesPerDeadPipe {
		return
	}

	// The listing reads every record, and reading a record removes the holds of dead processes from it.
	for range d.List(ctx, "") {
	}
	if ctx.Err() != nil {
		return
	}

	d.locked(ctx, func() error {
		for _, process := range dead {
			if d.dead(process) { // it may have been between creating and opening its FIFO
				os.Remove(d.path(pipePrefix + process))
			}
		}
		return nil
	})
}
