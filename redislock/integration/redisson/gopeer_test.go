package redisson_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/plain"
)

// peerEnv makes this test binary a peer.
const peerEnv = "PAWL_PEER"

// pawls are the clients of a process of Go's: with the names and the layout of Redisson, with its tokens too, and of
// Spring.
type pawls struct {
	redis                    rueidis.Client
	redisson, fenced, spring *pawl.Client
}

func newPawls(redis rueidis.Client, ttl time.Duration) *pawls {
	o := pawl.Options{TTL: ttl, Logger: slog.New(slog.DiscardHandler)}
	return &pawls{
		redis:    redis,
		redisson: pawl.New(redislock.NewRedisson(redis, nil)).With(o),
		fenced:   pawl.New(redislock.NewRedisson(redis, &redislock.Options{Fenced: true})).With(o),
		spring:   pawl.New(plain.New(redis, &plain.Options{SpringRegistry: "registry"})).With(o),
	}
}

// A hold is a *pawl.Lease or pawl.Leases.
type hold interface {
	Context(context.Context) context.Context
	Unlock() error
}

// take takes a lock, and knows what Peer.java calls it.
func (c *pawls) take(ctx context.Context, kind, name string, try bool) (hold, error) {
	var l pawl.Locker
	switch kind {
	case "lock":
		l = c.redisson.Mutex(name)
	case "fenced":
		l = c.fenced.Mutex(name)
	case "fair":
		l = c.redisson.FairMutex(name)
	case "read":
		l = c.redisson.RWMutex(name).RLocker()
	case "write":
		l = c.redisson.RWMutex(name)
	case "spring", "spring-spin":
		l = c.spring.Mutex(name)
	case "multi":
		var all []pawl.Locker
		for part := range strings.SplitSeq(name, "+") {
			all = append(all, c.redisson.Mutex(part))
		}
		if try {
			return pawl.All(all...).TryLock(ctx)
		}
		return pawl.All(all...).Lock(ctx)
	default:
		limit, err := strconv.Atoi(strings.TrimPrefix(kind, "permits:"))
		if err != nil {
			return nil, err
		}
		l = c.redisson.Semaphore(name, limit)
	}
	if try {
		return l.TryLock(ctx)
	}
	return l.Lock(ctx)
}

// A goThread is what a thread is in Peer.java: a lock that it holds, it re-enters. It releases what it took last.
type goThread struct {
	*pawls
	holds []hold
}

func (th *goThread) run(verb, kind, name string) string {
	switch verb {
	case "lock", "try":
		ctx := context.Background()
		for _, h := range th.holds {
			ctx = h.Context(ctx)
		}
		h, err := th.take(ctx, kind, name, verb == "try")
		if errors.Is(err, pawl.ErrHeld) {
			return "refused"
		}
		if err != nil {
			return err.Error()
		}
		th.holds = append(th.holds, h)
		if l, ok := h.(*pawl.Lease); ok {
			return fmt.Sprint("ok ", l.Token())
		}
		return "ok"
	case "unlock":
		last := len(th.holds) - 1
		h := th.holds[last]
		th.holds = th.holds[:last]
		if err := h.Unlock(); err != nil {
			return err.Error()
		}
		return "ok"
	}
	millis, err := strconv.Atoi(verb)
	if err != nil {
		return err.Error()
	}
	turns, err := th.turns(kind, name, time.Duration(millis)*time.Millisecond)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint("ok ", turns)
}

// turns takes turns for a time. In each it reads a counter and writes it back: two at once would lose a count.
func (th *goThread) turns(kind, name string, d time.Duration) (turns int, err error) {
	ctx, key := context.Background(), "counter:"+name
	for end := time.Now().Add(d); time.Now().Before(end); turns++ {
		h, err := th.take(ctx, kind, name, false)
		if err != nil {
			return turns, err
		}
		n, err := th.redis.Do(ctx, th.redis.B().Get().Key(key).Build()).AsInt64()
		if err != nil && !rueidis.IsRedisNil(err) {
			return turns, err
		}
		time.Sleep(time.Millisecond)
		if err := th.redis.Do(ctx, th.redis.B().Set().Key(key).Value(strconv.FormatInt(n+1,
			10)).Build()).Error(); err != nil {
			return turns, err
		}
		if err := h.Unlock(); err != nil {
			return turns, err
		}
	}
	return turns, nil
}

// bePeer does what Peer.java does, with pawl.
func bePeer(args []string) {
	started := time.Now()
	say := func(id, what string) { fmt.Printf("%d %s %s\n", time.Since(started), id, what) }
	redis, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{net.JoinHostPort(args[0], args[1])}})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	ttl, _ := strconv.Atoi(args[2])
	all := newPawls(redis, time.Duration(ttl)*time.Millisecond)
	say("main", "ready")
	threads := map[string]chan<- []string{}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		word := strings.Fields(in.Text())
		commands := threads[word[0]]
		if commands == nil {
			c := make(chan []string, 10)
			commands, threads[word[0]] = c, c
			go func() {
				th := &goThread{pawls: all}
				for word := range c {
					say(word[0], th.run(word[1], word[2], word[3]))
				}
			}()
		}
		commands <- word
	}
}
