package main

import (
	"syscall"
	"time"

	"github.com/pawl-lock/pawl/internal/testkit"
)

// fault is one way to break things. To add one, add it to faults.
type fault struct {
	name    string
	what    string // in the table of guarantees
	promise class  // of a store that says nothing else

	client bool // it is done to one client, the one that step.Pick says
	wire   bool // it is done by the proxies between the clients and the servers
	rare   bool // what it breaks is seldom seen: its own trial is three times as long
	spoils bool // the servers cannot be used for another trial

	moment string                                // at which it hurts most; "": any
	ttl    time.Duration                         // of the leases; 0: shortTTL
	least  func(ttl time.Duration) time.Duration // how long it lasts: up to half as long again; nil: it is done at once
	pause  time.Duration                         // until the next one, at least
	inject func(x *experiment, s step)           // returns when all is well again; nil: nothing but load
}

// shortTTL is that of leases whose end is waited for; the least that etcd grants. With longTTL, nothing but a wake-up
// brings a waiter in soon, and leases outlast a fail-over.
const (
	shortTTL = 2 * time.Second
	longTTL  = 10 * time.Second
)

// outlasts is longer than a TTL.
func outlasts(ttl time.Duration) time.Duration { return ttl * 6 / 5 }

// outlastsAll is long enough for another to have it, even behind some who were stopped too.
func outlastsAll(ttl time.Duration) time.Duration { return 2 * ttl }

func lasts(d time.Duration) func(time.Duration) time.Duration {
	return func(time.Duration) time.Duration { return d }
}

var faults = []fault{
	{name: "none", what: "nothing is broken", promise: K, ttl: longTTL},

	{
		name: "client killed", what: "client killed (`kill -9`)", promise: K,
		client: true, pause: 700 * time.Millisecond,
		inject: func(x *experiment, s step) {
			c := x.client(s.Pick)
			x.kill(c)
			x.start(c.slot)
		},
	}, {
		name: "client stopped", what: "client stopped for longer than the TTL", promise: F,
		client: true, moment: aWriteOf, least: outlastsAll, pause: 300 * time.Millisecond,
		inject: func(x *experiment, s step) {
			c := x.client(s.Pick)
			c.cmd.Process.Signal(syscall.SIGSTOP)
			time.Sleep(s.For)
			c.cmd.Process.Signal(syscall.SIGCONT)
		},
	},

	{
		name: "connections cut", what: "connections cut before a request, after it, before its answer", promise: K,
		client: true, wire: true, ttl: longTTL, least: lasts(300 * time.Millisecond), pause: 500 * time.Millisecond,
		inject: func(x *experiment, s step) {
			c := x.client(s.Pick)
			for end := time.Now().Add(s.For); time.Now().Before(end); s.Pick++ {
				for _, p := range c.proxies {
					p.CutAt(testkit.Moment(s.Pick % 3))
				}
				time.Sleep(20 * time.Millisecond)
			}
		},
	}, {
		name: "partition", what: "client cut off from the servers for longer than the TTL", promise: D,
		client: true, wire: true, least: outlasts, pause: time.Second,
		inject: func(x *experiment, s step) { x.block(s, testkit.Up, testkit.Down) },
	}, {
		name: "requests late", what: "one way only: its requests arrive after the TTL", promise: D,
		client: true, wire: true, least: outlasts, pause: time.Second,
		inject: func(x *experiment, s step) { x.block(s, testkit.Up) },
	}, {
		name: "answers late", what: "the other way only: the answers do", promise: D,
		client: true, wire: true, least: outlasts, pause: time.Second,
		inject: func(x *experiment, s step) { x.block(s, testkit.Down) },
	}, {
		name: "slow network", what: "everything takes 100 ms longer, each way", promise: K,
		wire: true, ttl: longTTL, least: lasts(2 * time.Second), pause: time.Second,
		inject: func(x *experiment, s step) { x.delay(s, 100*time.Millisecond) },
	},

	{
		name: "server restarted", what: "a server killed, and started again with what it had", promise: K,
		least: lasts(100 * time.Millisecond), pause: 2 * time.Second,
		inject: func(x *experiment, s step) {
			n := x.node(s.Pick)
			n.Kill()
			time.Sleep(s.For)
			n.Restart()
		},
	}, {
		name: "server stopped", what: "a server stopped for longer than the TTL", promise: D,
		least: outlasts, pause: time.Second,
		inject: func(x *experiment, s step) {
			n := x.node(s.Pick)
			n.Stop()
			time.Sleep(s.For)
			n.Cont()
		},
	}, {
		name: "disk full", what: "a server that can write no file any more, then restarted", promise: D,
		least: lasts(time.Second), pause: 2 * time.Second,
		inject: func(x *experiment, s step) {
			n := x.node(s.Pick)
			if err := fillDisk(n.(interface{ PID() int }).PID()); err != nil {
				x.fail(err)
			}
			time.Sleep(s.For)
			n.Restart()
		},
	}, {
		name: "majority lost", what: "a majority of the servers killed, then restarted", promise: none,
		least: outlasts, pause: 2 * time.Second,
		inject: func(x *experiment, s step) {
			lost := x.servers.nodes[:len(x.servers.nodes)/2+1]
			for _, n := range lost {
				n.Kill()
			}
			time.Sleep(s.For)
			restart(lost)
		},
	}, {
		name: "fail-over", what: "the primary killed, a replica with all writes promoted", promise: none,
		ttl: longTTL, pause: 3 * time.Second,
		inject: func(x *experiment, s step) { x.servers.failOver(nil) },
	}, {
		name: "fail-over behind", what: "the same with a replica that lacks the last writes", promise: none,
		rare: true, ttl: longTTL, pause: 3 * time.Second,
		inject: func(x *experiment, s step) { x.servers.failOver(func() { x.guarded.await(aLongHold) }) },
	}, {
		name: "slots moved", what: "locks moved to another node", promise: none,
		ttl: longTTL, pause: 200 * time.Millisecond,
		inject: func(x *experiment, s step) { x.servers.move(s.Pick, x.locks()[s.Pick%len(x.locks())]) },
	},

	{
		name: "clock ahead", what: "the server's clock set ahead by more than the TTL", promise: none,
		spoils: true, moment: aLongHold, pause: time.Second,
		inject: func(x *experiment, s step) { x.setClocks(time.Minute) },
	}, {
		name: "clock back", what: "the server's clock set back by more than the TTL", promise: none,
		spoils: true, pause: time.Second,
		inject: func(x *experiment, s step) { x.setClocks(-2 * x.TTL) },
	}, {
		name: "keys deleted", what: "an operator deletes all keys, nodes or rows", promise: F,
		moment: aLongHold, pause: 700 * time.Millisecond,
		inject: func(x *experiment, s step) { x.servers.wipe() },
	}, {
		name: "storage lost", what: "all servers restarted with nothing", promise: V,
		spoils: true, moment: aLongHold, pause: 3 * time.Second,
		inject: func(x *experiment, s step) { x.servers.lose() },
	},
}

func findFault(name string) (fault, bool) {
	for _, f := range faults {
		if f.name == name {
			return f, true
		}
	}
	return fault{}, false
}

// block keeps back what one client sends, or gets, for a while.
func (x *experiment) block(s step, ways ...testkit.Way) {
	c := x.client(s.Pick)
	for _, on := range []bool{true, false} {
		for _, p := range c.proxies {
			for _, w := range ways {
				p.Block(w, on)
			}
		}
		if on {
			time.Sleep(s.For)
		}
	}
}

// delay makes all ways to the servers longer for a while.
func (x *experiment) delay(s step, by time.Duration) {
	for i := range slots {
		for _, p := range x.client(i).proxies {
			p.Delay(by)
			defer p.Delay(0)
		}
	}
	time.Sleep(s.For)
}

// setClocks sets the servers' clocks further ahead. They stay so: to set them right would be the opposite fault.
func (x *experiment) setClocks(ahead time.Duration) {
	x.ahead += ahead
	for _, pid := range x.servers.clocks {
		if err := setClock(pid(), x.ahead); err != nil {
			x.fail(err)
		}
	}
}
