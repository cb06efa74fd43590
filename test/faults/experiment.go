package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// timeout bounds anything that must happen. It is long because the machine may be busy.
const timeout = 45 * time.Second

// slots is the number of client processes that run at a time.
const slots = 4

// An experiment is a running trial.
type experiment struct {
	trial
	backend
	servers     *servers
	dir         string // of the journals
	workers     int    // goroutines of each client
	mutant      string
	socket      string // of the resource
	resource    *Resource
	journal     *journal
	clockOffset time.Duration // of the servers
	mustRecover bool          // every name must be available again after the faults

	mu      sync.Mutex
	clients [slots]*process
	all     []*process // including the retired ones
	lastID  int
	errs    []error
}

// run runs the trial and returns its history.
func (x *experiment) run() ([]record, error) {
	x.mustRecover = !x.destructive() && x.mutant == ""
	if err := os.MkdirAll(x.dir, 0o755); err != nil {
		return nil, err
	}
	var err error
	if x.journal, err = newJournal(filepath.Join(x.dir, "faults.jsonl")); err != nil {
		return nil, err
	}
	defer x.journal.file.Close()
	dir, err := os.MkdirTemp("", "pawl-") // The path of a socket must be short.
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	x.socket = filepath.Join(dir, "resource")
	var stopResource func()
	if x.resource, stopResource, err = serveResource(x.socket, x.journal); err != nil {
		return nil, err
	}
	defer stopResource()
	defer func() { // Last, so that the sockets of vanished hosts are still open during checkLeftovers.
		for _, c := range x.all {
			c.kill()
		}
	}()
	for slot := range slots {
		if err := x.startClient(slot); err != nil {
			return nil, err
		}
	}
	x.injectAll()
	x.stopClients()
	x.checkLeftovers()
	x.journal.write(record{Op: opCount, Name: "refused", N: x.resource.refused})
	if len(x.errs) > 0 {
		return nil, errors.Join(x.errs...)
	}
	return readHistory(x.dir)
}

// injectAll injects each step at its time, or when the previous step of the same fault is over. Steps that
// are still pending at the end of the load are dropped, but each fault is injected at least once.
func (x *experiment) injectAll() {
	begin := time.Now()
	var wg sync.WaitGroup
	for _, f := range x.faults() {
		wg.Go(func() {
			for _, s := range x.Steps {
				if s.Fault != f.name {
					continue
				}
				time.Sleep(time.Until(begin.Add(s.At)))
				if x.inject(f, s); time.Since(begin) > x.Length {
					return
				}
			}
		})
	}
	wg.Wait()
	time.Sleep(max(quietPeriod, time.Until(begin.Add(x.Length))))
}

func (x *experiment) inject(f fault, s step) {
	r := record{Op: opFault, Name: f.name}
	var c *process
	if f.client {
		c = x.client(s.Pick)
		r.Who = c.name()
	} else {
		x.servers.mu.Lock()
		defer x.servers.mu.Unlock()
	}
	if f.moment != "" {
		x.resource.await(f.moment + r.Who)
	}
	r.Start = now()
	f.inject(x, c, s)
	r.End = now()
	x.journal.write(r)
}

// checkLeftovers records the names that a new client finds held or cannot acquire, after all clients have stopped and
// abandoned holds had time to expire.
func (x *experiment) checkLeftovers() {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	d, err := open(ctx, x.servers.url, x.library(0), x.TTL)
	if err != nil {
		x.fail(fmt.Errorf("connecting after the trial: %w", err))
		return
	}
	locks := pawl.New(d).With(pawl.Options{TTL: x.TTL, Logger: discard})
	defer locks.Close()
	deadline := time.Now().Add(x.TTL + slack + x.queueDelay)
	available := func(name string) error {
		r, err := d.(driver.Inspector).Inspect(ctx, name)
		switch {
		case err != nil:
			return err
		case len(r.Holds) > 0:
			return fmt.Errorf("still held: %v", r.Holds)
		case !x.mustRecover:
			return nil
		}
		// A name without a hold can still be blocked, for example by the open transaction of a vanished host.
		acquire, _ := kindOf(name).pick(locks, name, rand.New(rand.NewPCG(x.Seed, 0)))
		lease, err := acquire(ctx)
		if err == nil {
			lease.Unlock()
		} else if !errors.Is(err, errors.ErrUnsupported) {
			return fmt.Errorf("cannot be acquired: %w", err)
		}
		return nil
	}
	var wg sync.WaitGroup
	for _, name := range slices.Concat(x.locks(), x.crowdLocks()) {
		wg.Go(func() {
			for err := available(name); err != nil; err = available(name) {
				if time.Now().After(deadline) {
					x.journal.write(record{Op: opLeftover, Name: name, End: now(), Result: err.Error()})
					return
				}
				time.Sleep(100 * time.Millisecond)
			}
		})
	}
	wg.Wait()
}

func (x *experiment) fail(err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.errs = append(x.errs, err)
}

// lockName returns a name that no other trial uses, because an earlier trial may have left holds.
func (x *experiment) lockName(kind string) string { return fmt.Sprintf("%s-%06x", kind, x.Seed>>40) }

// locks returns the names that workers use. A mutant gets no hot name, whose hand-offs would bypass its bug.
func (x *experiment) locks() (names []string) {
	for _, k := range lockKinds {
		if k.burst == 0 || x.mutant == "" {
			names = append(names, x.lockName(k.name))
		}
	}
	return names
}

// crowdLocks returns the names of the crowd, which are mutexes.
func (x *experiment) crowdLocks() (names []string) {
	if x.mutant != "" {
		return nil
	}
	for i := range x.crowd {
		names = append(names, x.lockName(fmt.Sprint("mutex", i)))
	}
	return names
}

// library returns the client library of the clients in a slot.
func (x *experiment) library(slot int) string {
	if all := x.servers.libraries; len(all) > 0 {
		return all[slot%len(all)]
	}
	return byURL
}

// startClient starts a client and, once it has connected, puts it in the slot.
func (x *experiment) startClient(slot int) error {
	x.mu.Lock()
	x.lastID++
	j := job{Process: x.lastID, URL: x.servers.url, Library: x.library(slot), TTL: x.TTL, Workers: x.workers,
		Dir: x.dir, Resource: x.socket, Locks: x.locks(), Crowd: x.crowdLocks(), Mutant: x.mutant, Seed: x.Seed}
	x.mu.Unlock()
	if x.mustRecover {
		j.Private = x.lockName(fmt.Sprint("mutex-of-", j.Process))
	}
	c, err := startProcess(j, slot, x.servers.addrs)
	if err != nil {
		return err
	}
	x.journal.write(record{Op: opClient, Who: c.name(), Result: j.Library})
	x.mu.Lock()
	defer x.mu.Unlock()
	x.clients[slot], x.all = c, append(x.all, c)
	return nil
}

// replace ends a client with the given function and starts its successor.
func (x *experiment) replace(c *process, end func()) {
	if !c.retire() {
		return // A concurrent fault is replacing it.
	}
	x.journal.write(record{Op: opKill, Who: c.name(), End: now()})
	end()
	if err := x.startClient(c.slot); err != nil {
		x.fail(err)
	}
}

func (x *experiment) client(pick int) *process {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.clients[pick%slots]
}

func (x *experiment) node(pick int) node { return x.servers.nodes[pick%len(x.servers.nodes)] }

// stopClients tells the clients to finish their work, and waits for them.
func (x *experiment) stopClients() {
	running := slices.DeleteFunc(slices.Clone(x.all), func(c *process) bool { return c.retired })
	for _, c := range running {
		c.stdin.Close()
	}
	deadline := time.Now().Add(3 * timeout)
	for _, c := range running {
		hung := time.AfterFunc(time.Until(deadline), func() { c.signal(syscall.SIGQUIT) }) // It prints its stacks.
		<-c.exited
		hung.Stop()
		c.closeProxies()
		if c.err != nil {
			x.fail(fmt.Errorf("client %d failed or hung: %w; see %s", c.id, c.err, x.dir))
		}
	}
}
