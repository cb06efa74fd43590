package main

import (
	"cmp"
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/internal/tests/workload"
)

// A fault is a row of the table of guarantees. To add one, add it to faults.
type fault struct {
	name        string
	alias       string    // another name that -faults accepts
	description string    // for the table of guarantees
	guarantee   guarantee // unless the backend has its own

	client      bool // it affects one client, which step.Pick selects
	network     bool // the proxies between clients and servers inject it
	once        bool // it is injected once in a trial
	destructive bool // the servers cannot be used for another trial, and clients need not recover
	lossless    bool // no lease may be lost

	reachable bool            // all requests get through, so it excuses no error and no idle lock
	effect    workload.Effect // what it does besides delaying requests and, in a weak cell, ending holds; see effects.go

	moment   moment                                // the moment to wait for before injecting; "": none
	ttl      time.Duration                         // of the leases; 0: shortTTL
	duration func(ttl time.Duration) time.Duration // the minimum, extended by up to half; nil: instantaneous
	pause    time.Duration                         // the minimum until the next injection

	// inject returns when the fault is over. c is the selected client. nil: there is only the load.
	inject func(x *experiment, c *process, s step)
}

const (
	// shortTTL is for faults that wait for leases to expire. It is the shortest that etcd grants.
	shortTTL = 2 * time.Second
	// mediumTTL outlasts a planned failover. A lease that cannot be renewed afterwards still expires within the trial.
	mediumTTL = 6 * time.Second
	// longTTL outlasts a Sentinel failover. With it, only a notification lets a waiter in quickly.
	longTTL = 10 * time.Second
	// defaultTTL is that of package pawl. It outlasts the timeouts after which a client leaves a silent server.
	defaultTTL = 30 * time.Second
)

func overTTL(ttl time.Duration) time.Duration { return ttl * 6 / 5 }

// twoTTLs is long enough for another client to acquire a lock, even behind waiters of the affected client.
func twoTTLs(ttl time.Duration) time.Duration { return 2 * ttl }

func fixed(d time.Duration) func(time.Duration) time.Duration {
	return func(time.Duration) time.Duration { return d }
}

const (
	clientPaused   = "client paused"
	restarted      = "server restarted"
	addressMoved   = "address moved"
	primaryPaused  = "primary paused"
	primaryResumed = "primary resumed"
	clockBack      = "clock back"
	overloaded     = "overload"
	eviction       = "eviction"
	denied         = "privileges denied"
)

var faults = []fault{
	{name: "none", description: "no fault", guarantee: K, ttl: longTTL, lossless: true},
	{
		name: overloaded, description: "overload: callers, with or without deadlines, arrive four times as fast as a lock serves",
		guarantee: K, once: true, reachable: true, lossless: true, ttl: mediumTTL, duration: fixed(5 * time.Second),
		inject: func(_ *experiment, _ *process, s step) { time.Sleep(s.For) }, // The clients run overloadSteps.
	},

	{
		name: "client killed", description: "client killed (`kill -9`)", guarantee: K,
		client: true, reachable: true, pause: 700 * time.Millisecond,
		inject: func(x *experiment, c *process, _ step) { x.replace(c, c.kill) },
	}, {
		name: "host vanished", description: "client host vanishes mid-request, sockets left open", guarantee: K,
		client: true, network: true, pause: 700 * time.Millisecond,
		inject: func(x *experiment, c *process, s step) {
			c.silencer.silence(uint64(s.Pick), 300*time.Millisecond)
			x.replace(c, c.freeze)
		},
	}, {
		name: clientPaused, alias: "client stopped", description: "client paused for longer than the TTL", guarantee: F,
		client: true, moment: slowWrite, duration: twoTTLs, pause: 300 * time.Millisecond,
		inject: func(_ *experiment, c *process, s step) {
			c.signal(syscall.SIGSTOP)
			time.Sleep(s.For)
			c.signal(syscall.SIGCONT)
		},
	},

	{
		name: "connections cut", description: "connections cut before or after a request, or before its response",
		guarantee: K, client: true, network: true, lossless: true,
		ttl: longTTL, duration: fixed(300 * time.Millisecond), pause: 500 * time.Millisecond,
		inject: func(_ *experiment, c *process, s step) {
			for end := time.Now().Add(s.For); time.Now().Before(end); s.Pick++ {
				for _, p := range c.proxies {
					p.CutAt(testkit.CutPoint(s.Pick % 3))
				}
				time.Sleep(20 * time.Millisecond)
			}
		},
	}, {
		name: "partition", description: "client partitioned for longer than the TTL", guarantee: D,
		client: true, network: true, duration: overTTL, pause: time.Second,
		inject: func(_ *experiment, c *process, s step) { c.block(s.For, testkit.Up, testkit.Down) },
	}, {
		name: "hooks blocked", description: "the same, while its logger and event hook block", guarantee: D,
		client: true, network: true, duration: twoTTLs, pause: time.Second,
		inject: func(_ *experiment, c *process, s step) {
			c.send(commandBlockHooks)
			c.block(s.For, testkit.Up, testkit.Down)
			c.send(commandUnblockHooks)
		},
	}, {
		name: "requests late", description: "requests delayed for longer than the TTL", guarantee: D,
		client: true, network: true, duration: overTTL, pause: time.Second,
		inject: func(_ *experiment, c *process, s step) { c.block(s.For, testkit.Up) },
	}, {
		name: "responses late", alias: "answers late", description: "responses delayed for longer than the TTL",
		guarantee: D, client: true, network: true, duration: overTTL, pause: time.Second,
		inject: func(_ *experiment, c *process, s step) { c.block(s.For, testkit.Down) },
	}, {
		name: "slow network", description: "100 ms of latency in each direction", guarantee: K,
		network: true, lossless: true, ttl: longTTL, duration: fixed(2 * time.Second), pause: time.Second,
		inject: func(x *experiment, _ *process, s step) {
			for i := range slots {
				for _, p := range x.client(i).proxies {
					p.Delay(100 * time.Millisecond)
					defer p.Delay(0)
				}
			}
			time.Sleep(s.For)
		},
	},

	{
		name: restarted, description: "server killed and restarted", guarantee: K,
		effect: workload.MemberEmptied, duration: fixed(100 * time.Millisecond), pause: 2 * time.Second,
		inject: func(x *experiment, _ *process, s step) {
			n := x.node(s.Pick)
			n.Kill()
			time.Sleep(s.For)
			n.Restart()
		},
	}, {
		name: "server paused", alias: "server stopped", description: "server paused for longer than the TTL",
		guarantee: D, duration: overTTL, pause: time.Second,
		inject: func(x *experiment, _ *process, s step) {
			n := x.node(s.Pick)
			n.Stop()
			time.Sleep(s.For)
			n.Cont()
		},
	}, {
		name: "disk full", description: "disk full, then a restart", guarantee: D,
		duration: fixed(time.Second), pause: 2 * time.Second,
		inject: func(x *experiment, _ *process, s step) {
			n := x.node(s.Pick)
			if err := fillDisk(n.(interface{ PID() int }).PID()); err != nil {
				x.fail(err)
			}
			time.Sleep(s.For)
			n.Restart()
		},
	}, {
		name: "maxmemory", description: "Redis at `maxmemory`, with `noeviction`", guarantee: none,
		lossless: true, ttl: longTTL, duration: fixed(time.Second), pause: 300 * time.Millisecond,
		inject: func(x *experiment, _ *process, s step) {
			// A server that is also a cache crosses its limit again and again, as entries are added and expire.
			for end := time.Now().Add(s.For); time.Now().Before(end); s.Pick++ {
				x.servers.setFull(true)
				time.Sleep(time.Duration(s.Pick%20) * time.Millisecond)
				x.servers.setFull(false)
				time.Sleep(time.Duration(s.Pick%7) * time.Millisecond)
			}
		},
	}, {
		name: eviction, description: "Redis evicts every key that has a TTL", guarantee: none,
		lossless: true, ttl: longTTL, pause: 700 * time.Millisecond,
		inject: func(x *experiment, _ *process, _ step) { x.servers.evictAll() },
	}, {
		name: denied, description: "privileges denied for longer than the TTL", guarantee: D,
		effect: workload.Denied, duration: overTTL, pause: 1500 * time.Millisecond,
		inject: func(x *experiment, _ *process, s step) {
			x.servers.deny()
			time.Sleep(s.For)
			x.servers.allow()
		},
	}, {
		name: "majority lost", description: "majority of the servers killed and restarted", guarantee: none,
		effect: workload.MemberEmptied, duration: overTTL, pause: 2 * time.Second,
		inject: func(x *experiment, _ *process, s step) {
			lost := x.servers.nodes[:len(x.servers.nodes)/2+1]
			for _, n := range lost {
				n.Kill()
			}
			time.Sleep(s.For)
			restart(lost)
		},
	},

	{
		name: "failover", alias: "fail-over", description: "primary killed, up-to-date replica promoted",
		guarantee: none, ttl: longTTL, pause: 3 * time.Second,
		inject: func(x *experiment, _ *process, _ step) { x.servers.failOver(nil) },
	}, {
		name: "lossy failover", alias: "fail-over behind", description: "primary killed, lagging replica promoted",
		guarantee: none, ttl: longTTL, pause: 3 * time.Second,
		inject: func(x *experiment, _ *process, _ step) {
			x.servers.failOver(func() { x.resource.await(longHold, 0) })
		},
	}, {
		// The pause lasts a TTL, so a client that stays with the silent primary loses its leases.
		name: primaryPaused, description: "primary paused for good, up-to-date replica promoted",
		guarantee: none, once: true, lossless: true, ttl: defaultTTL,
		inject: func(x *experiment, _ *process, _ step) {
			x.servers.pausePrimary()
			time.Sleep(x.TTL)
		},
	}, {
		// The requests that have waited for the old primary are within their deadlines when it resumes.
		name: primaryResumed, description: "primary paused, then resumed", guarantee: none, once: true, ttl: longTTL,
		inject: func(x *experiment, _ *process, s step) {
			x.servers.resumePrimary(x.steadyName(steadyLocks[0].Name), s.For)
			time.Sleep(x.TTL) // Holders learn of a loss at their next renewal.
		},
		duration: fixed(time.Second),
	}, {
		name: "manual failover", description: "manual `SENTINEL FAILOVER`, while the primary accepts writes",
		guarantee: none, once: true, ttl: mediumTTL,
		inject: func(x *experiment, _ *process, _ step) { x.servers.forceFailover() },
	}, {
		// Once, because a second failover would lead a client that stayed with the old primary back to the right one.
		name: addressMoved, description: "planned failover behind one address, old primary stays up read-only",
		guarantee: none, once: true, lossless: true, ttl: mediumTTL,
		inject: func(x *experiment, _ *process, _ step) { x.servers.switchOver() },
	}, {
		name: "cluster failover", description: "planned `CLUSTER FAILOVER` of every shard",
		guarantee: none, once: true, lossless: true, ttl: mediumTTL,
		inject: func(x *experiment, _ *process, _ step) { x.servers.switchOver() },
	}, {
		name: "slots moved", description: "slots migrated to another node", guarantee: none,
		lossless: true, ttl: longTTL, pause: 200 * time.Millisecond,
		inject: func(x *experiment, _ *process, s step) {
			x.servers.moveSlot(s.Pick, x.steadyName(steadyLocks[s.Pick%len(steadyLocks)].Name))
		},
	}, {
		name: "proxied shards", description: "shards behind a proxy (twemproxy)", guarantee: none,
		lossless: true, ttl: mediumTTL,
	},

	{
		name: "clock ahead", description: "server clock set ahead by more than the TTL", guarantee: none,
		destructive: true, effect: workload.ClockStepped, moment: longHold, pause: time.Second,
		inject: func(x *experiment, _ *process, _ step) { x.shiftClocks(time.Minute) },
	}, {
		name: clockBack, description: "server clock set back by more than the TTL", guarantee: none,
		destructive: true, effect: workload.ClockStepped, pause: time.Second,
		inject: func(x *experiment, _ *process, _ step) { x.shiftClocks(-2 * x.TTL) },
	}, {
		name: "entry lost", description: "one key, node or row lost", guarantee: F,
		effect: workload.DataLost, moment: longHold, pause: 300 * time.Millisecond,
		inject: func(x *experiment, _ *process, s step) { x.deleteEntry(s.lock, s.Pick) },
	}, {
		name: "keys deleted", description: "operator deletes all keys, nodes or rows", guarantee: F,
		effect: workload.DataLost, moment: longHold, pause: 700 * time.Millisecond,
		inject: func(x *experiment, _ *process, _ step) { x.servers.deleteAll() },
	}, {
		name: "storage lost", description: "all servers restarted without their data", guarantee: V,
		destructive: true, effect: workload.DataLost, moment: longHold, pause: 3 * time.Second,
		inject: func(x *experiment, _ *process, _ step) { x.servers.loseStorage() },
	},
}

func findFault(name string) (fault, bool) {
	for _, f := range faults {
		if name == f.name || name == cmp.Or(f.alias, f.name) {
			return f, true
		}
	}
	return fault{}, false
}

// shiftClocks moves the servers' wall clocks. They are not reset, because that would be the opposite fault.
func (x *experiment) shiftClocks(by time.Duration) {
	x.clockOffset += by
	if err := x.servers.setClock(x.clockOffset); err != nil {
		x.fail(err)
	}
}
