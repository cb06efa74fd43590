package bench

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// request is a command for a worker: one JSON value per line on its standard input.
type request struct {
	Op      string // see client.do
	Client  string `json:",omitempty"`
	URL     string `json:",omitempty"`
	Case    Case
	Key     string        `json:",omitempty"`
	N       int           `json:",omitempty"`
	At      int64         `json:",omitempty"` // by now()
	Warmup  time.Duration `json:",omitempty"`
	For     time.Duration `json:",omitempty"`
	Timeout time.Duration `json:",omitempty"`
	Profile string        `json:",omitempty"` // file names begin with this
	Block   bool          `json:",omitempty"` // profile what goroutines wait for, else CPU and allocations
}

// response is a worker's reply, on its standard output.
type response struct {
	Err   string     `json:",omitempty"`
	None  bool       `json:",omitempty"` // ErrNone
	Ended bool       `json:",omitempty"` // the time of a run is over; its response follows
	At    int64      `json:",omitempty"`
	Cycle *cycles    `json:",omitempty"`
	Stat  *idleUsage `json:",omitempty"`
}

// cycles is what one process did in one run.
type cycles struct {
	Counts  []int64 // cycles of each goroutine
	Seconds float64
	Times   *hdrhistogram.Snapshot // of whole cycles, in nanoseconds
	Pending int64                  // the longest cycle that was not finished, in nanoseconds
	CPU     int64                  // user and system, in nanoseconds; -1: not known
	Calls   int64                  // of the backend; -1: not counted here
}

// idleUsage is the resource usage of an idle process.
type idleUsage struct {
	Goroutines  int // the median of samples
	Heap, Stack int64
	CPU         int64 // in nanoseconds so far; -1: not known
	Calls       int64 // of the backend so far; -1: not counted here
}
