package seckill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// How long a buyer who was told "busy, try again" waits before pressing again: longer each time, up to the last.
const (
	firstRetry = 50 * time.Millisecond
	lastRetry  = 500 * time.Millisecond
)

// stall is how long nobody may be served before the sale is aborted as stuck.
const stall = 60 * time.Second

// crowd is all buyers of one sale. They enter one queue, from which any free slot of any server takes them. So a
// server that does not keep up, or is paused, is passed over.
type crowd struct {
	servers []*process
	fresh   chan visit // first attempts
	again   chan visit // retries
	stop    context.CancelCauseFunc
	running sync.WaitGroup

	mu      sync.Mutex
	levels  []int // how many items are left when a holder is to be paused, each once
	total   int
	came    int
	done    int // have their final answer
	sold    int
	served  time.Time               // when somebody had a final answer last
	latency *hdrhistogram.Histogram // µs from the first press to the final answer
	errors  int
	lastErr string
}

// visit is a buyer who has no final answer yet.
type visit struct {
	buyer uint32
	came  time.Time // zero: not served yet
	tries int
}

func newCrowd(levels []int) *crowd {
	return &crowd{
		fresh: make(chan visit), again: make(chan visit), levels: levels,
		latency: hdrhistogram.New(1, int64(time.Hour/time.Microsecond), 3),
	}
}

// buy runs the sale until everybody has a final answer. A buyer who is told "busy" presses again until there is one: so
// a strategy that turns people away still finds a buyer for every item. It calls progress periodically.
func (c *crowd) buy(ctx context.Context, clicks []click, progress func(done, sold int)) error {
	ctx, c.stop = context.WithCancelCause(ctx)
	defer c.stop(nil)
	c.total, c.served = len(clicks), time.Now()
	for _, p := range c.servers {
		go p.listen(func(left int) { c.pause(ctx, p, left) })
	}
	for slot := range slots { // of all servers in turn, so that a double click reaches two servers
		for _, p := range c.servers {
			c.running.Go(func() { c.serve(ctx, p, slot) })
		}
	}
	c.running.Go(func() { c.come(ctx, clicks) })
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		c.mu.Lock()
		done, sold := c.done, c.sold
		stuck := c.came > done && time.Since(c.served) > stall
		lastErr := c.lastErr
		c.mu.Unlock()
		progress(done, sold)
		switch {
		case done == len(clicks):
			return nil
		case stuck:
			return fmt.Errorf("nobody was served for %v; the last failure: %s", stall, cmp.Or(lastErr, "none"))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// quitTimeout is how long a server may take to release its locks and end.
const quitTimeout = 20 * time.Second

// quit lets the servers end, all at once.
func (c *crowd) quit() error {
	errs := make([]error, len(c.servers))
	var wg sync.WaitGroup
	for i, p := range c.servers {
		wg.Go(func() {
			if err := p.End(quitTimeout); err != nil {
				errs[i] = fmt.Errorf("server %d did not quit: %w", p.number, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// kill ends the servers at once, even those that are paused, and waits for all that buy was doing.
func (c *crowd) kill() {
	for _, p := range c.servers {
		p.Kill()
		p.End(0)
	}
	c.running.Wait()
}

// come enqueues the buyers, in order, each at its time.
func (c *crowd) come(ctx context.Context, clicks []click) {
	began := time.Now()
	for _, k := range clicks {
		v := visit{buyer: k.buyer}
		if k.at > 0 { // then the wait in the queue counts
			v.came = began.Add(k.at)
			select {
			case <-time.After(time.Until(v.came)):
			case <-ctx.Done():
				return
			}
		}
		select {
		case c.fresh <- v:
		case <-ctx.Done():
			return
		}
	}
}

// serve takes in one buyer after another at a slot of p.
func (c *crowd) serve(ctx context.Context, p *process, slot int) {
	for {
		var v visit
		select { // at random, so that neither waits for all of the other kind
		case v = <-c.fresh:
		case v = <-c.again:
		case <-ctx.Done():
			return
		}
		c.enter(p, &v)
		r, err := p.serve(slot, v.buyer)
		if err != nil {
			c.stop(err)
			return
		}
		if c.leave(p, v, r) {
			continue
		}
		pause := min(firstRetry<<min(v.tries, 10), lastRetry)
		v.tries++
		time.AfterFunc(pause/2+rand.N(pause), func() {
			select {
			case c.again <- v:
			case <-ctx.Done():
			}
		})
	}
}

func (c *crowd) enter(p *process, v *visit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.inside++
	if v.tries > 0 {
		return
	}
	now := time.Now()
	if v.came.IsZero() {
		v.came = now
	}
	if c.came == c.done {
		c.served = now // the shop was idle, not stuck
	}
	c.came++
}

// leave records the outcome for a buyer, and reports whether that is final.
func (c *crowd) leave(p *process, v visit, r reply) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p.inside--
	if r.Err != "" {
		c.errors++
		c.lastErr = r.Err
	}
	switch r.Answer {
	case busy, failed:
		return false
	case bought:
		c.sold++
		p.sold++
	}
	c.done++
	c.served = time.Now()
	c.latency.RecordValue(int64(c.served.Sub(v.came) / time.Microsecond))
	return true
}

// How long a holder is paused: longer than its TTL, and until somebody else has sold meanwhile, but not forever.
const (
	shortestPause = 2 * pauseTTL
	longestPause  = 20 * time.Second
	lookAgain     = 100 * time.Millisecond
)

// pause pauses p, a holder of which has read that so many items are left, unless another one was paused at that level.
func (c *crowd) pause(ctx context.Context, p *process, left int) {
	c.mu.Lock()
	i := slices.Index(c.levels, left)
	if i >= 0 {
		c.levels = slices.Delete(c.levels, i, i+1)
		p.paused = true
	}
	before := c.sold - p.sold
	c.mu.Unlock()
	if i >= 0 {
		if err := p.Pause(); err != nil {
			c.stop(fmt.Errorf("pause server %d: %w", p.number, err))
			return
		}
		for from := time.Now(); time.Since(from) < shortestPause || time.Since(from) < longestPause &&
			c.awaited(p, before); {
			select {
			case <-time.After(lookAgain):
			case <-ctx.Done():
				return
			}
		}
		c.mu.Lock()
		p.paused = false
		c.mu.Unlock()
		if err := p.Continue(); err != nil {
			c.stop(fmt.Errorf("continue server %d: %w", p.number, err))
			return
		}
	}
	p.Send(request{})
}

// awaited reports whether the other servers, which had sold before items when p was paused, have sold nothing since,
// and one of them still may.
func (c *crowd) awaited(p *process, before int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	buyers, open := c.total-c.done, false
	for _, o := range c.servers {
		if o.paused {
			buyers -= o.inside
		} else {
			open = true
		}
	}
	return c.sold-p.sold == before && buyers > 0 && open
}
