package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// An instant is a reading of the clock that all processes of the machine share, in nanoseconds.
type instant int64

func now() instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err)
	}
	return instant(ts.Nano())
}

func (i instant) sub(j instant) time.Duration { return time.Duration(i - j) }

// time returns i with a reading of Go's monotonic clock, which is the same clock with another origin. It compares them
// many times, and trusts the comparison that was interrupted least.
func (i instant) time() (t time.Time) {
	shortest := time.Hour
	for range 1000 {
		before := now()
		reading := time.Now()
		if took := now().sub(before); took < shortest {
			shortest = took
			t = reading.Add(i.sub(before) - took/2)
		}
	}
	return t
}

// The kinds of record.
const (
	opBegin       = "begin"        // the load began
	opFault       = "fault"        // an injected fault
	opClient      = "client"       // a client started; Result is its library
	opKill        = "kill"         // a client was killed or frozen
	opStall       = "stall"        // a client did not run
	opSlowRequest = "slow request" // a request of a client took long
	opLostUpdate  = "lost update"  // a write to the resource overwrote another holder's; Result is the counter
	opLateRenewal = "late renewal" // a renewal after the release
	opRenewals    = "renewals"     // a client has made N renewals
	opStuck       = "stuck"        // a client cannot acquire a free name after the faults
)

// A record is an event outside the programs. Op determines which fields are set.
type record struct {
	Op     string
	Client int     `json:",omitzero"`
	Name   string  `json:",omitzero"` // of the lock or the fault
	Start  instant `json:",omitzero"`
	End    instant `json:",omitzero"`
	Token  int64   `json:",omitzero"`
	Result string  `json:",omitzero"`
	N      int64   `json:",omitzero"`
}

// A journal is a file of records. It is not buffered, so its process may be killed at any time.
type journal struct {
	mu   sync.Mutex
	file *os.File
}

func newJournal(path string) (*journal, error) {
	f, err := os.Create(path)
	return &journal{file: f}, err
}

func (j *journal) write(r record) {
	line, err := json.Marshal(r)
	if err != nil {
		panic(err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.file.Write(append(line, '\n'))
}

// readRecords reads all journals of records in a directory.
func readRecords(dir string) (all []record, err error) {
	err = readFiles(filepath.Join(dir, "*.jsonl"), func(text []byte) error {
		for line := range bytes.Lines(text) {
			if !bytes.HasSuffix(line, []byte("\n")) {
				break // Its writer was killed.
			}
			var r record
			if err := json.Unmarshal(line, &r); err != nil {
				return err
			}
			all = append(all, r)
		}
		return nil
	})
	return all, err
}

func readFiles(pattern string, parse func([]byte) error) error {
	files, err := filepath.Glob(pattern)
	if err != nil {
		return err
	}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		if err := parse(text); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
