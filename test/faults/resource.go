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

// Resource is what the locks are there for: two numbers for each lock, which every holder reads and writes one higher.
// The plain one takes what it gets; the fenced one refuses whoever is not the newest holder. It is asked over a socket.
type Resource struct {
	journal *journal
	gate    fence.Gate
	moments chan string // for whoever listens

	mu      sync.Mutex
	numbers map[string]*numbers
	refused int64
	slow    string // the process whose writes shall be slow
}

type numbers struct {
	plain, fenced int64
	last          Access // that wrote
}

// Access is one request. It shows the lease as a fence.Lease.
type Access struct {
	Lock, Hold    string
	Number        int64 // the token
	Write         bool
	Plain, Fenced int64         // to be written
	Late          time.Duration // since the writer last looked at its lease
	Who           string
}

func (a Access) Name() string { return a.Lock }
func (a Access) ID() string   { return a.Hold }
func (a Access) Token() int64 { return a.Number }
func (a Access) Err() error   { return nil }

// Numbers are what was read.
type Numbers struct {
	Plain, Fenced int64
	Refused       bool // the fenced one
	Slow          bool // the write shall be slow, and announced
}

// The moments at which some faults hurt most.
const (
	aLongHold = "long hold" // somebody begins one
	aWriteOf  = "write of " // a slow write of that process is on its way to the resource
)

// Soon says that such a moment begins. The reply says whether a fault has waited for it.
func (r *Resource) Soon(moment string, awaited *bool) error {
	select {
	case r.moments <- moment:
		*awaited = true
	default:
	}
	return nil
}

// await returns at such a moment, or after a while.
func (r *Resource) await(moment string) {
	process, _ := strings.CutPrefix(moment, aWriteOf)
	r.beSlow(process)
	defer r.beSlow("")
	for late := time.After(4 * time.Second); ; {
		select {
		case m := <-r.moments:
			if m == moment {
				return
			}
		case <-late:
			return
		}
	}
}

func (r *Resource) beSlow(process string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slow = process
}

// Touch reads or writes.
func (r *Resource) Touch(a Access, out *Numbers) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.numbers[a.Lock]
	if n == nil {
		n = &numbers{}
		r.numbers[a.Lock] = n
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

// check records a write that undoes what another holder wrote since the writer read.
func (r *Resource) check(which string, a Access, n *numbers, next, have int64) {
	if next == have+1 {
		return
	}
	late, other := a, n.last // the older of the two is to blame
	if other.Number < late.Number {
		late, other = other, late
	}
	r.journal.write(record{Op: opSpoil, Name: a.Lock, Who: late.Who, Asked: now(), Got: now(), Token: late.Number,
		N: int64(late.Late), Result: which})
}

// serveResource starts the resource at a Unix socket.
func serveResource(path string, j *journal) (*Resource, func(), error) {
	r := &Resource{journal: j, numbers: map[string]*numbers{}, moments: make(chan string)}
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
