package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/testkit"
)

// patience is how long anything may take that must happen: long, since the machine may be busy.
const patience = 45 * time.Second

// experiment is a trial that runs.
type experiment struct {
	trial
	store
	servers *servers
	dir     string // of the journals
	workers int    // goroutines of each client
	mutant  string
	socket  string // of the resource
	guarded *Resource
	journal *journal
	ahead   time.Duration // the servers' clocks

	mu      sync.Mutex
	clients []*process // one a slot
	started int
	errs    []error
}

// slots is how many client processes there are at a time.
const slots = 4

// process is a client from outside, with its own way to the servers.
type process struct {
	id, slot int
	cmd      *exec.Cmd
	in       io.Closer
	proxies  []*testkit.Proxy
	ended    chan struct{}
	err      error
}

// run does what the trial says and returns the history.
func (x *experiment) run() ([]record, error) {
	if err := os.MkdirAll(x.dir, 0o755); err != nil {
		return nil, err
	}
	var err error
	if x.journal, err = newJournal(filepath.Join(x.dir, "faults.jsonl")); err != nil {
		return nil, err
	}
	defer x.journal.file.Close()
	dir, err := os.MkdirTemp("", "pawl-") // the path of a socket must be short
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	x.socket = filepath.Join(dir, "resource")
	var end func()
	if x.guarded, end, err = serveResource(x.socket, x.journal); err != nil {
		return nil, err
	}
	defer end()
	x.clients = make([]*process, slots)
	for i := range slots {
		x.start(i)
	}
	x.play()
	x.finish()
	x.look()
	x.journal.write(record{Op: opCount, Name: "refused", N: x.guarded.refused})
	if len(x.errs) > 0 {
		return nil, errors.Join(x.errs...)
	}
	return readHistory(x.dir)
}

// play injects the faults, each at its time or when the one before it of the same kind is over.
func (x *experiment) play() {
	begin := time.Now()
	var wg sync.WaitGroup
	for _, f := range faults {
		wg.Go(func() {
			for _, s := range x.Steps {
				if s.Fault != f.name {
					continue
				}
				time.Sleep(time.Until(begin.Add(s.At)))
				x.inject(f, s)
			}
		})
	}
	wg.Wait()
	time.Sleep(max(calm, time.Until(begin.Add(x.Length))))
}

func (x *experiment) inject(f fault, s step) {
	r := record{Op: opFault, Name: f.name}
	if f.client {
		r.Who = x.client(s.Pick).name()
	} else {
		x.servers.mu.Lock()
		defer x.servers.mu.Unlock()
	}
	switch f.moment {
	case "":
	case aWriteOf:
		x.guarded.await(aWriteOf + r.Who)
	default:
		x.guarded.await(f.moment)
	}
	r.Asked = now()
	f.inject(x, s)
	r.Got = now()
	x.journal.write(r)
}

// look records who still has a lock when all have given theirs back and all that is forgotten had time to run out.
func (x *experiment) look() {
	ctx, stop := context.WithTimeout(context.Background(), patience)
	defer stop()
	d, err := open(ctx, x.servers.url, x.TTL)
	if err != nil {
		x.fail(fmt.Errorf("after all: %w", err))
		return
	}
	defer d.Close()
	end := time.Now().Add(x.TTL + slack + x.queue)
	for _, name := range x.locks() {
		for {
			r, err := d.(driver.Inspector).Inspect(ctx, name)
			if err == nil && len(r.Holds) == 0 {
				break
			}
			if time.Now().After(end) {
				x.journal.write(record{Op: opLeft, Name: name, Got: now(), Result: fmt.Sprint(r.Holds, err)})
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
}

// start starts a client in a slot and waits until it has connected.
func (x *experiment) start(slot int) {
	if err := x.launch(slot); err != nil {
		x.fail(err)
	}
}

func (x *experiment) fail(err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.errs = append(x.errs, err)
}

// locks returns the names that the clients use: others than in other trials, which may have left something. A mutant
// gets none that keeps the clients from what it does wrong.
func (x *experiment) locks() (names []string) {
	for _, k := range lockKinds {
		if k.burst == 0 || x.mutant == "" {
			names = append(names, fmt.Sprintf("%s-%04x", k.name, x.Seed>>48))
		}
	}
	return names
}

func (x *experiment) launch(slot int) error {
	x.mu.Lock()
	x.started++
	c := &process{id: x.started, slot: slot, ended: make(chan struct{})}
	x.clients[slot] = c
	x.mu.Unlock()
	j := job{Process: c.id, URL: x.servers.url, TTL: x.TTL, Workers: x.workers, Dir: x.dir, Resource: x.socket,
		Locks: x.locks(), Mutant: x.mutant, Seed: x.Seed}
	for _, addr := range x.servers.addrs {
		p, err := testkit.NewProxy(addr)
		if err != nil {
			return err
		}
		c.proxies = append(c.proxies, p)
		j.URL = strings.Replace(j.URL, addr, p.Addr, 1)
	}
	text, err := json.Marshal(j)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c.cmd = exec.Command(self)
	c.cmd.Env = append(os.Environ(), clientEnv+"="+string(text))
	testkit.DieWithParent(c.cmd)
	stderr, err := os.Create(filepath.Join(x.dir, fmt.Sprintf("client-%d.stderr", c.id)))
	if err != nil {
		return err
	}
	defer stderr.Close()
	c.cmd.Stderr = stderr
	if c.in, err = c.cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.cmd.Start(); err != nil {
		return err
	}
	_, err = bufio.NewReader(out).ReadString('\n')
	go func() {
		c.err = c.cmd.Wait()
		close(c.ended)
	}()
	if err != nil {
		<-c.ended
		return fmt.Errorf("client %d did not start: %w; see %s", c.id, cmp.Or(c.err, err), stderr.Name())
	}
	return nil
}

// client is one of those that run.
func (x *experiment) client(pick int) *process {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.clients[pick%slots]
}

func (x *experiment) node(pick int) node { return x.servers.nodes[pick%len(x.servers.nodes)] }

// kill ends a client at once.
func (x *experiment) kill(c *process) {
	x.journal.write(record{Op: opKill, Who: c.name(), Got: now()}) // what it does after this instant counts for nothing
	c.cmd.Process.Kill()
	<-c.ended
	c.close()
}

func (c *process) name() string { return strconv.Itoa(c.id) }

func (c *process) close() {
	for _, p := range c.proxies {
		p.Close()
	}
}

// finish lets all clients end what they do, and waits for them.
func (x *experiment) finish() {
	for _, c := range x.clients {
		if c.in != nil {
			c.in.Close()
		}
	}
	late := time.After(2 * patience)
	for _, c := range slices.Clone(x.clients) {
		select {
		case <-c.ended:
			if c.err != nil {
				x.errs = append(x.errs, fmt.Errorf("client %d: %w; see %s", c.id, c.err, x.dir))
			}
			c.close()
		case <-late:
			c.cmd.Process.Signal(syscall.SIGQUIT) // it prints where it hangs
			<-c.ended
			c.close()
			x.errs = append(x.errs, fmt.Errorf("client %d did not end: see %s", c.id, x.dir))
			late = time.After(0)
		}
	}
}
