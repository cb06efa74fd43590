package main

import (
	"context"
	"math/rand/v2"
	"strings"

	"github.com/pawl-lock/pawl"
)

// A lockKind is a kind of lock that the clients use.
type lockKind struct {
	name     string
	capacity int  // the sum of the needs of concurrent holds is at most this
	ordered  bool // tokens rise from each hold to the next that conflicts with it
	fair     bool // first come, first served
	burst    int  // acquisitions in a row, without work; 0: one, with work
	pick     func(c *pawl.Client, name string, r *rand.Rand) (acquire acquireFunc, need int)
}

// An acquireFunc is a Lock or TryLock method.
type acquireFunc func(ctx context.Context) (*pawl.Lease, error)

const (
	writerNeed = 1000
	permits    = 3
)

// lockKinds are all kinds. A lock's name begins with the name of its kind.
var lockKinds = []lockKind{
	{name: "mutex", capacity: 1, ordered: true,
		pick: func(c *pawl.Client, name string, r *rand.Rand) (acquireFunc, int) {
			if r.IntN(4) == 0 {
				return c.Mutex(name).TryLock, 1
			}
			return c.Mutex(name).Lock, 1
		}},
	{name: "hot", capacity: 1, ordered: true, burst: 100,
		pick: func(c *pawl.Client, name string, _ *rand.Rand) (acquireFunc, int) {
			return c.Mutex(name).Lock, 1
		}},
	{name: "fair", capacity: 1, ordered: true, fair: true,
		pick: func(c *pawl.Client, name string, _ *rand.Rand) (acquireFunc, int) {
			return c.FairMutex(name).Lock, 1
		}},
	{name: "rw", capacity: writerNeed, ordered: true,
		pick: func(c *pawl.Client, name string, r *rand.Rand) (acquireFunc, int) {
			if r.IntN(3) == 0 {
				return c.RWMutex(name).Lock, writerNeed
			}
			return c.RWMutex(name).RLock, 1
		}},
	{name: "semaphore", capacity: permits, pick: func(c *pawl.Client, name string, r *rand.Rand) (acquireFunc, int) {
		n := 1 + r.IntN(2)
		return c.Semaphore(name, permits).Weight(n).Lock, n
	}},
	{name: "leader", capacity: 1, ordered: true, fair: true,
		pick: func(c *pawl.Client, name string, _ *rand.Rand) (acquireFunc, int) {
			return func(ctx context.Context) (*pawl.Lease, error) { return c.Election(name).Campaign(ctx, "here") }, 1
		}},
}

// kindOf returns the kind of the lock with that name.
func kindOf(name string) lockKind {
	for _, k := range lockKinds {
		if strings.HasPrefix(name, k.name) {
			return k
		}
	}
	panic("no such lock: " + name)
}
