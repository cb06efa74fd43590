package clienttest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
)

var renewalCases = []Case{
	{
		Name: "after connections were dropped",
		Sentence: "A lease with the default TTL survives when the network silently drops all existing connections, " +
			"however many were idle, and new ones work.",
		with:  mutex.with,
		needs: proxies,
		check: func(c *run) {
			n, proxy := c.proxiedNode(pawl.Options{TTL: max(pawl.DefaultTTL, c.shortTTL())})
			c.connected(n)
			proxy.Delay(10 * time.Millisecond) // The requests overlap, so each needs a connection of a pool.
			c.burst(n, 32)
			proxy.Delay(0)
			l := c.acquire(n.Mutex(c.name), 0)
			defer l.Unlock()
			c.pause()
			proxy.Forget()
			c.pause() // A response may have passed just before.
			before, _ := n.renewals()
			for confirmed := before; confirmed == before; confirmed, _ = n.renewals() {
				if err := l.Err(); err != nil {
					c.failf("the server was reachable all the time: %v", err)
				}
				c.pause()
			}
		},
	},
	{
		Name:     "under load on other names",
		Sentence: "A client keeps its lease while many of its goroutines acquire and release other locks.",
		with:     mutex.with,
		last:     true, // It can saturate a slow server.
		check: func(c *run) {
			c.keepsLeases(func(ttl time.Duration) (leases []*pawl.Lease, load []pawl.Locker) {
				n, proxy := c.proxiedNode(pawl.Options{})
				c.connected(n)
				leases = append(leases, c.acquire(n.With(pawl.Options{TTL: ttl}).Mutex(c.name), 0))
				if proxy != nil { // Requests then queue in the client, and the server has little to do.
					proxy.Delay(ttl / 40)
				}
				for k := range 200 {
					load = append(load, c.crowd(n.Client, k))
				}
				return leases, load
			})
		},
	},
	{
		Name:     "among other holders",
		Sentence: "The holders of a semaphore keep their permits while others renew, acquire and release theirs.",
		with:     permit.with,
		check: func(c *run) {
			c.keepsLeases(func(ttl time.Duration) (leases []*pawl.Lease, load []pawl.Locker) {
				for _, n := range c.newNodes(4, pawl.Options{TTL: ttl}) {
					semaphore := c.connected(n).Semaphore(c.name, 100)
					for range 5 {
						leases = append(leases, c.acquire(semaphore, 0))
					}
					load = append(load, semaphore, semaphore)
				}
				return leases, load
			})
		},
	},
	{
		Name:     "beside a busy queue",
		Sentence: "The holder of a fair mutex keeps it while many callers of another client join its queue and give up.",
		with:     fair.with,
		last:     true, // It can saturate a slow server.
		check: func(c *run) {
			c.keepsLeases(func(ttl time.Duration) ([]*pawl.Lease, []pawl.Locker) {
				distant := func(o pawl.Options) pawl.Locker {
					n, proxy := c.proxiedNode(o)
					c.connected(n)
					if proxy != nil {
						proxy.Delay(ttl / 150)
					}
					return n.FairMutex(c.name)
				}
				caller := distant(pawl.Options{TTL: ttl, Wait: ttl / 4})
				holder := distant(pawl.Options{TTL: ttl})
				return []*pawl.Lease{c.acquire(holder, 0)}, slices.Repeat([]pawl.Locker{caller}, 100)
			})
		},
	},
}

// keepsLeases fails the case unless the leases that setUp acquires outlast their TTL, while a goroutine for each lock
// of load acquires and releases it.
//
// On a busy machine they may not, so it tries again with twice the TTL. setUp must make its latency proportional to the
// TTL: a renewal that queues behind other requests is then as late as before. The failure says whether
// the server was slow even for an idle client.
func (c *run) keepsLeases(setUp func(ttl time.Duration) (leases []*pawl.Lease, load []pawl.Locker)) {
	c.tb.Helper()
	const attempts = 4
	ttl := max(c.shortTTL(), 2*time.Second)
	for attempt := 1; ; attempt++ {
		leases, load := setUp(ttl)
		slowest := func() time.Duration { return 0 }
		if attempt == attempts {
			slowest = c.timeRenewals(ttl)
		}
		lost := c.lossUnderLoad(leases, load, ttl)
		took := slowest()
		if lost == nil {
			return
		}
		if took > ttl/16 {
			c.failf("the server is too slow for a verdict: it took %v to renew the lease of an idle client, and "+
				"one with a TTL of %v was lost under load: %v", took, ttl, lost)
		}
		if attempt == attempts {
			c.tb.Logf("the slowest renewal of an idle client took %v", took)
			c.failf("a lease was lost in each of %d attempts, the last time with a TTL of %v: %v", attempts, ttl, lost)
		}
		ttl *= 2
		c.name = freshName()
	}
}

// timeRenewals lets an idle client hold a lease until stop is called, which returns the time of its slowest renewal.
func (c *run) timeRenewals(ttl time.Duration) (stop func() time.Duration) {
	c.tb.Helper()
	idle := c.node(pawl.Options{TTL: ttl / 2})
	l := c.acquire(idle.Mutex(c.name+"-idle"), 0)
	return func() (slowest time.Duration) {
		l.Unlock()
		for _, e := range idle.eventsOf(pawl.Renewed) {
			slowest = max(slowest, e.Took)
		}
		return slowest
	}
}

// lossUnderLoad runs the load for d, unlocks the leases, and returns why one of them was lost, or nil.
func (c *run) lossUnderLoad(leases []*pawl.Lease, load []pawl.Locker, d time.Duration) (lost error) {
	ctx, stop := context.WithTimeout(c.ctx, d)
	defer stop()
	work := max(time.Duration(len(load))*time.Second/400, 100*time.Millisecond) // This bounds the processor time.
	var wg sync.WaitGroup
	for _, l := range load {
		wg.Go(func() {
			for ctx.Err() == nil {
				lease, err := l.Lock(ctx)
				time.Sleep(work)
				if err == nil {
					lease.Unlock()
				}
			}
		})
	}
	time.Sleep(d)
	for _, l := range leases {
		if err := l.Err(); err != nil {
			lost = err
		}
	}
	for _, l := range leases {
		wg.Go(func() { l.Unlock() })
	}
	wg.Wait()
	return lost
}
