package seckill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/pawl-lock/pawl/internal/task"
)

// The backoff of a buyer after a busy or failed response. It doubles with each attempt.
const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 500 * time.Millisecond
)

// stallTimeout is how long no buyer may get a final outcome before the sale is aborted.
const stallTimeout = 60 * time.Second

// balancer sends the requests of all buyers to the servers. They wait in one queue, from which any free slot of any
// server receives them. A slow or paused server therefore gets fewer.
type balancer struct {
	servers  []*process
	arrivals chan purchase // first attempts
	retries  chan purchase // retries
	stop     context.CancelCauseFunc
	running  sync.WaitGroup

	mu           sync.Mutex
	levels       []int // the stock levels at which a holder is yet to be paused
	total        int
	started      int
	done         int // buyers with a final outcome
	sold         int
	lastProgress time.Time               // when a buyer last got a final outcome
	latency      *hdrhistogram.Histogram // µs from the first click to the final outcome
	errors       int
	lastErr      string
}

// purchase is a buyer's request, over all its attempts.
type purchase struct {
	buyer   uint32
	arrived time.Time // zero: not yet sent
	tries   int
}

func newBalancer(levels []int) *balancer {
	return &balancer{
		arrivals: make(chan purchase), retries: make(chan purchase), levels: levels,
		latency: hdrhistogram.New(1, int64(time.Hour/time.Microsecond), 3),
	}
}

// run blocks until every buyer has a final outcome, and calls progress periodically. Buyers retry after a busy
// response, so a strategy that rejects requests still sells every item.
func (b *balancer) run(ctx context.Context, clicks []click, progress func(done, sold int)) error {
	ctx, b.stop = context.WithCancelCause(ctx)
	defer b.stop(nil)
	b.total, b.lastProgress = len(clicks), time.Now()
	for _, p := range b.servers {
		go p.listen(func(left int) { b.pause(ctx, p, left) })
	}
	for slot := range slots { // alternate between servers, so that a double click reaches two
		for _, p := range b.servers {
			b.running.Go(func() { b.serve(ctx, p, slot) })
		}
	}
	b.running.Go(func() { b.enqueue(ctx, clicks) })
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		b.mu.Lock()
		done, sold := b.done, b.sold
		stuck := b.started > done && time.Since(b.lastProgress) > stallTimeout
		lastErr := b.lastErr
		b.mu.Unlock()
		progress(done, sold)
		switch {
		case done == len(clicks):
			return nil
		case stuck:
			return fmt.Errorf("nobody was served for %v; the last failure: %s", stallTimeout, cmp.Or(lastErr, "none"))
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

// quit stops the servers gracefully and concurrently.
func (b *balancer) quit() error {
	errs := make([]error, len(b.servers))
	var wg sync.WaitGroup
	for i, p := range b.servers {
		wg.Go(func() {
			if err := p.End(quitTimeout); err != nil {
				errs[i] = fmt.Errorf("server %d did not quit: %w", p.number, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// kill ends the servers at once, even paused ones, and waits for the goroutines that run started.
func (b *balancer) kill() {
	for _, p := range b.servers {
		p.Kill()
		p.End(0)
	}
	b.running.Wait()
}

// enqueue adds the clicks to the queue in order, each at its arrival time.
func (b *balancer) enqueue(ctx context.Context, clicks []click) {
	began := time.Now()
	for _, k := range clicks {
		v := purchase{buyer: k.buyer}
		if k.at > 0 { // With an arrival rate, latency includes the wait in the queue.
			v.arrived = began.Add(k.at)
			select {
			case <-time.After(time.Until(v.arrived)):
			case <-ctx.Done():
				return
			}
		}
		select {
		case b.arrivals <- v:
		case <-ctx.Done():
			return
		}
	}
}

// serve sends one request after another to a slot of p.
func (b *balancer) serve(ctx context.Context, p *process, slot int) {
	for {
		var v purchase
		select { // A random choice, so that neither first attempts nor retries starve.
		case v = <-b.arrivals:
		case v = <-b.retries:
		case <-ctx.Done():
			return
		}
		b.beginAttempt(p, &v)
		r, err := p.serve(slot, v.buyer)
		if err != nil {
			b.stop(err)
			return
		}
		if b.finishAttempt(p, v, r) {
			continue
		}
		pause := task.Backoff(minBackoff, maxBackoff, v.tries)
		v.tries++
		time.AfterFunc(task.Jitter(pause), func() {
			select {
			case b.retries <- v:
			case <-ctx.Done():
			}
		})
	}
}

func (b *balancer) beginAttempt(p *process, v *purchase) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p.inFlight++
	if v.tries > 0 {
		return
	}
	now := time.Now()
	if v.arrived.IsZero() {
		v.arrived = now
	}
	if b.started == b.done {
		b.lastProgress = now // the shop was idle, not stuck
	}
	b.started++
}

// finishAttempt records the outcome of an attempt, and reports whether it is final.
func (b *balancer) finishAttempt(p *process, v purchase, r reply) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	p.inFlight--
	if r.Err != "" {
		b.errors++
		b.lastErr = r.Err
	}
	switch r.Outcome {
	case busy, failed:
		return false
	case bought:
		b.sold++
		p.sold++
	}
	b.done++
	b.lastProgress = time.Now()
	b.latency.RecordValue(int64(b.lastProgress.Sub(v.arrived) / time.Microsecond))
	return true
}

// A holder is paused for longer than its TTL and until another server has sold an item, up to longestPause.
const (
	shortestPause     = 2 * pauseTTL
	longestPause      = 20 * time.Second
	pausePollInterval = 100 * time.Millisecond
)

// pause pauses p, whose holder has read a stock of left, unless a server was already paused at that level.
func (b *balancer) pause(ctx context.Context, p *process, left int) {
	b.mu.Lock()
	i := slices.Index(b.levels, left)
	if i >= 0 {
		b.levels = slices.Delete(b.levels, i, i+1)
		p.paused = true
	}
	before := b.sold - p.sold
	b.mu.Unlock()
	if i >= 0 {
		if err := p.Pause(); err != nil {
			b.stop(fmt.Errorf("pause server %d: %w", p.number, err))
			return
		}
		for from := time.Now(); time.Since(from) < shortestPause || time.Since(from) < longestPause &&
			b.awaitsOtherSale(p, before); {
			select {
			case <-time.After(pausePollInterval):
			case <-ctx.Done():
				return
			}
		}
		b.mu.Lock()
		p.paused = false
		b.mu.Unlock()
		if err := p.Continue(); err != nil {
			b.stop(fmt.Errorf("continue server %d: %w", p.number, err))
			return
		}
	}
	p.Send(request{})
}

// awaitsOtherSale reports whether the other servers have sold nothing since p was paused, and one of them still can.
// before is their total at the start of the pause.
func (b *balancer) awaitsOtherSale(p *process, before int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	buyers, open := b.total-b.done, false
	for _, o := range b.servers {
		if o.paused {
			buyers -= o.inFlight
		} else {
			open = true
		}
	}
	return b.sold-p.sold == before && buyers > 0 && open
}
