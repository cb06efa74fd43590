package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"
)

// timeout bounds anything that must happen. It is long because the machine may be busy.
const timeout = 45 * time.Second

// slots is the number of client processes that run at a time.
const slots = 4

// An experiment is a running trial.
type experiment struct {
	trial
	servers     *servers
	dir         string // of the journals
	socket      string // of the resource
	resource    *Resource
	journal     *journal
	origin      instant       // when the load began; 0: not yet
	clockOffset time.Duration // of the servers

	mu      sync.Mutex
	clients [slots]*process
	all     []*process // including the retired ones
	lastID  int
	errs    []error
}

// run runs the trial and returns its history.
func (x *experiment) run() (*history, error) {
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
	if x.resource, stopResource, err = serveResource(x.socket, x.journal, x.longHold()); err != nil {
		return nil, err
	}
	defer stopResource()
	defer func() { // Last, so that the sockets of vanished hosts are still open during findLeftovers.
		for _, c := range x.all {
			c.kill()
		}
	}()
	for slot := range slots {
		if err := x.startClient(slot); err != nil {
			return nil, err
		}
	}
	x.origin = now() + instant(leadTime)
	x.journal.write(record{Op: opBegin, Start: x.origin})
	for _, c := range x.all {
		c.send(fmt.Sprint(x.origin))
	}
	x.injectAll()
	x.stopClients()
	if len(x.errs) > 0 {
		return nil, errors.Join(x.errs...)
	}
	h, err := readHistory(x.trial, x.dir)
	if err != nil || x.Mutant != "" {
		return h, err
	}
	return h, x.findLeftovers(h)
}

// injectAll injects each step at its time, or when the previous step of the same fault is over. Steps that
// are still pending at the end of the load are dropped, but each fault is injected at least once.
func (x *experiment) injectAll() {
	begin := x.origin.time()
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
		r.Client = c.id
	} else {
		x.servers.mu.Lock()
		defer x.servers.mu.Unlock()
	}
	if f.moment != "" {
		s.lock = x.resource.await(f.moment, r.Client)
	}
	r.Start = now()
	f.inject(x, c, s)
	r.End = now()
	x.journal.write(r)
}

func (x *experiment) fail(err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.errs = append(x.errs, err)
}

// steadyName returns the name that a lock of the steady program has in the backend.
func (t trial) steadyName(lock string) string { return t.tag() + steadyProgram + "-" + lock }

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
	j := job{trial: x.trial, Process: x.lastID, Slot: slot, URL: x.servers.url, Library: x.library(slot), Dir: x.dir,
		Resource: x.socket}
	x.mu.Unlock()
	c, err := startProcess(j, x.servers.addrs)
	if err != nil {
		return err
	}
	x.journal.write(record{Op: opClient, Client: c.id, Result: j.Library})
	if x.origin != 0 {
		c.send(fmt.Sprint(x.origin))
	}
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
	end()
	x.journal.write(record{Op: opKill, Client: c.id, Start: now()})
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
