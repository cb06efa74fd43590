package main

import (
	"errors"
	"net"
	"net/rpc"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/fence"
)

// Resource is what the locks protect: two counters for each lock, which every exclusive holder reads and increments.
// The plain counter accepts every write; the fenced one refuses stale tokens. Clients call it by RPC.
type Resource struct {
	journal        *journal
	gate           fence.Gate
	longHoldPeriod time.Duration

	mu           sync.Mutex
	counters     map[string]*counters
	nextLongHold time.Time // even if no fault waits for one
	waits        []*wait
}

const (
	plainCounter  = "plain"
	fencedCounter = "fenced"
)

type counters struct {
	plain, fenced int64
	last          Access // the last write
}

// Access is a request to the resource. It implements fence.Lease.
type Access struct {
	Lock, Hold    string
	FencingToken  int64
	Write         bool
	Plain, Fenced int64         // to be written
	SincePoll     time.Duration // since the writer last checked its lease
	Client        int
}

func (a Access) Name() string { return a.Lock }
func (a Access) ID() string   { return a.Hold }
func (a Access) Token() int64 { return a.FencingToken }
func (a Access) Err() error   { return nil }

// Counters are the response to an Access.
type Counters struct {
	Plain, Fenced int64
	Refused       bool // by the fenced counter
	Slow          bool // the client is to delay and announce its write
	Long          bool // the client is to hold its lease for long
}

// A moment is when some faults are most likely to cause a violation.
type moment string

const (
	longHold  moment = "long hold"  // an exclusive holder begins a long hold
	slowWrite moment = "slow write" // a delayed write of a certain client is in flight
)

// A wait is a fault that waits for its moment.
type wait struct {
	moment moment
	client int
	lock   chan string // gets the lock of the holder
}

// await makes a holder bring about a moment, and returns the name of its lock. It returns "" after 4 s without one.
func (r *Resource) await(m moment, client int) string {
	w := &wait{moment: m, client: client, lock: make(chan string, 1)}
	r.mu.Lock()
	r.waits = append(r.waits, w)
	r.mu.Unlock()
	select {
	case lock := <-w.lock:
		return lock
	case <-time.After(4 * time.Second):
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waits = slices.DeleteFunc(r.waits, func(other *wait) bool { return other == w })
	return ""
}

// waitForLocked returns the index of a wait that the holder of a can end with a moment, or -1.
func (r *Resource) waitForLocked(m moment, a Access) int {
	return slices.IndexFunc(r.waits, func(w *wait) bool { return w.moment == m && (w.client == 0 || w.client == a.Client) })
}

// announceLocked reports whether a fault was waiting for the moment.
func (r *Resource) announceLocked(m moment, a Access) bool {
	i := r.waitForLocked(m, a)
	if i >= 0 {
		r.waits[i].lock <- a.Lock
		r.waits = slices.Delete(r.waits, i, i+1)
	}
	return i >= 0
}

// AnnounceSlowWrite signals that a delayed write is in flight. The response says whether a fault was waiting for that.
func (r *Resource) AnnounceSlowWrite(a Access, awaited *bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	*awaited = r.announceLocked(slowWrite, a)
	return nil
}

// Access reads or writes.
func (r *Resource) Access(a Access, out *Counters) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.counters[a.Lock]
	if n == nil {
		n = &counters{}
		r.counters[a.Lock] = n
	}
	out.Refused = errors.Is(r.gate.Claim(a.Lock, a), fence.ErrStale)
	if a.Write {
		r.check(plainCounter, a, n, a.Plain, n.plain)
		n.plain = a.Plain
		if !out.Refused {
			r.check(fencedCounter, a, n, a.Fenced, n.fenced)
			n.fenced = a.Fenced
		}
		n.last = a
	}
	out.Plain, out.Fenced = n.plain, n.fenced
	out.Slow = r.waitForLocked(slowWrite, a) >= 0
	if !a.Write && (r.announceLocked(longHold, a) || time.Now().After(r.nextLongHold)) {
		out.Long = true
		r.nextLongHold = time.Now().Add(r.longHoldPeriod)
	}
	return nil
}

// check records a write that overwrites what another holder wrote since the writer read.
func (r *Resource) check(which string, a Access, n *counters, next, have int64) {
	if next == have+1 {
		return
	}
	stale, other := a, n.last // Blame the one with the older token.
	if other.FencingToken < stale.FencingToken {
		stale, other = other, stale
	}
	r.journal.write(record{Op: opLostUpdate, Name: a.Lock, Client: stale.Client, Start: now(),
		Token: stale.FencingToken, N: int64(stale.SincePoll), Result: which})
}

// serveResource starts the resource at a Unix socket.
func serveResource(path string, j *journal, longHoldPeriod time.Duration) (*Resource, func(), error) {
	r := &Resource{journal: j, counters: map[string]*counters{}, longHoldPeriod: longHoldPeriod}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, nil, err
	}
	s := rpc.NewServer()
	if err := s.Register(r); err != nil {
		return nil, nil, err
	}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go s.ServeConn(conn)
		}
	}()
	return r, func() { l.Close() }, nil
}
