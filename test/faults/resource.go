package main

import (
	"errors"
	"net"
	"net/rpc"
	"strings"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/fence"
)

// Resource is what the locks protect: two counters for each lock, which every exclusive holder reads and increments.
// The plain counter accepts every write; the fenced one refuses stale tokens. Clients call it by RPC.
type Resource struct {
	journal *journal
	gate    fence.Gate
	moments chan string // to await

	mu       sync.Mutex
	counters map[string]*counters
	refused  int64
	slow     string // the process that is to delay and announce its writes
}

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
	Who           string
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
}

// The moments at which some faults are most likely to cause a violation.
const (
	longHold    = "long hold"      // a worker begins a long hold
	slowWriteBy = "slow write by " // followed by a process: its delayed write is in flight
)

// Announce signals that a moment begins. The reply says whether a fault was waiting for it.
func (r *Resource) Announce(moment string, awaited *bool) error {
	select {
	case r.moments <- moment:
		*awaited = true
	default:
	}
	return nil
}

// await returns when the moment is announced, or after 4 s.
func (r *Resource) await(moment string) {
	process, _ := strings.CutPrefix(moment, slowWriteBy)
	r.setSlow(process)
	defer r.setSlow("")
	for expired := time.After(4 * time.Second); ; {
		select {
		case m := <-r.moments:
			if m == moment {
				return
			}
		case <-expired:
			return
		}
	}
}

func (r *Resource) setSlow(process string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slow = process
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
	if out.Refused {
		r.refused++
	}
	if a.Write {
		r.check("plain", a, n, a.Plain, n.plain)
		n.plain = a.Plain
		if !out.Refused {
			r.check("fenced", a, n, a.Fenced, n.fenced)
			n.fenced = a.Fenced
		}
		n.last = a
	}
	process, _, _ := strings.Cut(a.Who, ".")
	out.Plain, out.Fenced, out.Slow = n.plain, n.fenced, process == r.slow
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
	r.journal.write(record{Op: opLostUpdate, Name: a.Lock, Who: stale.Who, Start: now(), End: now(),
		Token: stale.FencingToken, N: int64(stale.SincePoll), Result: which})
}

// serveResource starts the resource at a Unix socket.
func serveResource(path string, j *journal) (*Resource, func(), error) {
	r := &Resource{journal: j, counters: map[string]*counters{}, moments: make(chan string)}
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
