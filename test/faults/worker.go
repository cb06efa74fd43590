package main

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/pawl-lock/pawl"
)

// A worker is a goroutine that repeatedly acquires a lock, works and releases it.
type worker struct {
	*client
	who  string
	rand *rand.Rand
	seq  int
}

func (w *worker) run() {
	for !w.stopping() {
		name := w.Locks[w.rand.IntN(len(w.Locks))]
		kind := kindOf(name)
		for i := 0; i == 0 || i < kind.burst && !w.stopping(); i++ {
			acquire, need := kind.pick(w.locks, name, w.rand)
			w.cycle(name, acquire, need, func(h *holding) {
				if kind.burst > 0 {
					h.poll()
				} else {
					w.work(h, kind.ordered && need == kind.capacity)
				}
			})
		}
		time.Sleep(time.Duration(w.rand.IntN(4)) * time.Millisecond)
	}
}

// cycle acquires a lock, calls work, releases the lock, and records all that.
func (w *worker) cycle(name string, acquire acquireFunc, need int, work func(*holding)) {
	w.seq++
	r := record{Op: opAcquire, Who: w.who, Seq: w.seq, Name: name, Need: need}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	r.Start = now()
	lease, err := acquire(ctx)
	r.End = now()
	if err != nil {
		r.Op, r.Result = opFailed, outcome(err)
		w.journal.write(r)
		if !errors.Is(err, pawl.ErrHeld) {
			time.Sleep(50 * time.Millisecond) // The backend is failing.
		}
		return
	}
	r.Token, r.ID = lease.Token(), lease.ID()
	w.journal.write(r)
	h := &holding{lease: lease, record: record{Op: opRelease, Who: w.who, Seq: w.seq, Name: name}}
	work(h)
	h.Start = now()
	err = lease.Unlock()
	h.End, h.Result = now(), outcome(err)
	w.journal.write(h.record)
}

// work holds a lease for a random time, usually a short one, and polls it throughout. The exclusive holder of a lock
// also increments the resource's counters.
func (w *worker) work(h *holding, exclusive bool) {
	duration := time.Duration(max(0, w.rand.IntN(4000)-2000)) * time.Microsecond
	if w.rand.IntN(200) == 0 {
		duration = min(w.TTL*3/2, 5*time.Second) // It needs renewals, and outlasts a failover.
		var awaited bool
		if w.resource.Call("Resource.Announce", longHold, &awaited); !awaited {
			duration = time.Duration(w.rand.Int64N(int64(duration)))
		}
	}
	if !h.poll() {
		return
	}
	a := Access{Lock: h.Name, Hold: h.lease.ID(), FencingToken: h.lease.Token(), Who: h.Who}
	var read Counters
	if exclusive && w.resource.Call("Resource.Access", a, &read) != nil {
		exclusive = false
	}
	for end := now().add(duration); now() < end; {
		select {
		case <-h.lease.Done():
		case <-time.After(min(end.sub(now()), 2*time.Millisecond)):
		}
		if !h.poll() {
			return
		}
	}
	if exclusive && h.poll() {
		latency := time.Duration(w.rand.IntN(1000)) * time.Microsecond // of the write to the resource
		if read.Slow {
			latency += 100 * time.Millisecond
			w.resource.Call("Resource.Announce", slowWriteBy+strconv.Itoa(w.Process), new(bool))
		}
		time.Sleep(latency)
		a.Write, a.Plain, a.Fenced, a.SincePoll = true, read.Plain+1, read.Fenced+1, now().sub(h.To)
		w.resource.Call("Resource.Access", a, &read)
	}
	h.poll()
}

// A holding is a lease, and what its holder has observed of it.
type holding struct {
	lease *pawl.Lease
	record
}

// poll reports whether the lease is valid. It reads the clock first: a lease that is valid later was valid then.
func (h *holding) poll() bool {
	t := now()
	if h.lease.Err() != nil {
		if h.Noticed == 0 {
			left := time.Until(h.lease.Deadline())
			h.Noticed = now()
			h.Deadline = h.Noticed.add(left)
		}
		return false
	}
	h.From, h.To = cmp.Or(h.From, t), t
	return true
}

// The outcomes that rules refer to.
var (
	outcomeOK          = outcome(nil)
	outcomeLost        = outcome(pawl.ErrLost)
	outcomeHeld        = outcome(pawl.ErrHeld)
	outcomeMismatch    = outcome(pawl.ErrMismatch)
	outcomeUnsupported = outcome(errors.ErrUnsupported)
)

// outcome returns the class of an error, or its text if it has none.
func outcome(err error) string {
	for _, e := range []error{pawl.ErrLost, pawl.ErrUnknown, pawl.ErrHeld, errors.ErrUnsupported, pawl.ErrMismatch} {
		if errors.Is(err, e) {
			return strings.TrimPrefix(e.Error(), "pawl: ")
		}
	}
	if err != nil {
		return "error: " + err.Error()
	}
	return "ok"
}
