package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// An instant is a reading of the clock that all processes of the machine share, in nanoseconds.
type instant int64

func now() instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic(err)
	}
	return instant(ts.Nano())
}

func (i instant) add(d time.Duration) instant { return i + instant(d) }
func (i instant) sub(j instant) time.Duration { return time.Duration(i - j) }

// The kinds of record.
const (
	opAcquire     = "acquire"      // a lock was acquired; its release may follow
	opRelease     = "release"      // the release of that lease
	opFailed      = "failed"       // an acquisition failed
	opFault       = "fault"        // an injected fault; Who is the process if it affected one client
	opClient      = "client"       // a client started; Result is its library
	opKill        = "kill"         // a client was killed or frozen
	opLostUpdate  = "lost update"  // a write to the resource overwrote another holder's
	opCount       = "count"        // N renewals, or accesses that the resource refused
	opLateRenewal = "late renewal" // a renewal after the release
	opLeftover    = "leftover"     // a name that is not available after the trial
	opStuck       = "stuck"        // a client that cannot acquire a free name after the faults
)

// A record is one event. Op determines which fields are set.
type record struct {
	Op   string `json:"op"`
	Who  string `json:"who,omitempty"`  // "3.1" is goroutine 1 of process 3
	Seq  int    `json:"seq,omitempty"`  // counts the acquisitions of that goroutine
	Name string `json:"name,omitempty"` // of the lock or the fault

	Start instant `json:"start,omitempty"` // before the call or the fault
	End   instant `json:"end,omitempty"`   // after it
	Token int64   `json:"token,omitempty"`
	ID    string  `json:"id,omitempty"`   // of the hold, which leases of one client may share
	Need  int     `json:"need,omitempty"` // how much of the lock's capacity

	// In a release.
	From      instant `json:"from,omitempty"`       // the first instant at which Lease.Err was nil
	To        instant `json:"to,omitempty"`         // the last such instant
	LiveUntil instant `json:"live_until,omitempty"` // the last instant at which its context was live, if that was polled
	Deadline  instant `json:"deadline,omitempty"`   // of a lost lease
	Noticed   instant `json:"noticed,omitempty"`    // when the holder learned of the loss

	Result string `json:"result,omitempty"` // see outcome
	N      int64  `json:"n,omitempty"`
}

// process returns the client process of the record.
func (r record) process() string { p, _, _ := strings.Cut(r.Who, "."); return p }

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

// readHistory reads all journals in a directory.
func readHistory(dir string) ([]record, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.jsonl"))
	if err != nil {
		return nil, err
	}
	var all []record
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		for lines := bufio.NewScanner(f); lines.Scan(); {
			var r record
			if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			all = append(all, r)
		}
	}
	return all, nil
}
