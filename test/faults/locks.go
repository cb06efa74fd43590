package main

import (
	"context"
	"math/rand/v2"
	"strings"

	"github.com/pawl-lock/pawl"
)

// lockKind is one kind of lock that the clients use.
type lockKind struct {
	name     string
	capacity int  // the holds at any instant need at most this much together
	ordered  bool // tokens rise from each hold to the next that conflicts with it
	fair     bool // first come, first served
	burst    int  // how often a goroutine takes it in a row, to do nothing with it; 0: once, to work
	pick     func(c *pawl.Client, name string, r *rand.Rand) (l lock, need int)
}

// lock takes a lease, waiting or not.
type lock func(ctx context.Context) (*pawl.Lease, error)

const (
	everything = 1000 // what a writer needs
	permits    = 3
)

// lockKinds are all of them. The name of a lock begins with that of its kind.
var lockKinds = []lockKind{
	{name: "mutex", capacity: 1, ordered: true, pick: func(c *pawl.Client, name string, r *rand.Rand) (lock, int) {
		if r.IntN(4) == 0 {
			return c.Mutex(name).TryLock, 1
		}
		return c.Mutex(name).Lock, 1
	}},
	{name: "hot", capacity: 1, ordered: true, burst: 100,
		pick: func(c *pawl.Client, name string, _ *rand.Rand) (lock, int) {
			return c.Mutex(name).Lock, 1
		}},
	{name: "fair", capacity: 1, ordered: true, fair: true,
		pick: func(c *pawl.Client, name string, _ *rand.Rand) (lock, int) {
			return c.FairMutex(name).Lock, 1
		}},
	{name: "rw", capacity: everything, ordered: true,
		pick: func(c *pawl.Client, name string, r *rand.Rand) (lock, int) {
			if r.IntN(3) == 0 {
				return c.RWMutex(name).Lock, everything
			}
			return c.RWMutex(name).RLock, 1
		}},
	{name: "semaphore", capacity: permits, pick: func(c *pawl.Client, name string, r *rand.Rand) (lock, int) {
		n := 1 + r.IntN(2)
		return c.Semaphore(name, permits).Weight(n).Lock, n
	}},
	{name: "leader", capacity: 1, ordered: true, fair: true,
		pick: func(c *pawl.Client, name string, _ *rand.Rand) (lock, int) {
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
