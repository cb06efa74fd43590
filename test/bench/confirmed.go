package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/goredis"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// This file measures what it costs on Redis to wait until a replica has confirmed each acquisition.

const (
	confirmedDelay  = time.Millisecond // of each relay, in each direction
	confirmedLength = time.Second      // of a round
	setNX           = "`SET NX` and `DEL`"
)

var (
	confirmedClients = []string{"pawl", pawlGoRedis, setNX}
	confirmedCallers = []int{1, 16, 256}
)

// A confirmedCase is one figure of the table.
type confirmedCase struct {
	client   string
	replicas int // that must confirm
	callers  int
}

// confirmedResults has the cycles a second of each case, and the round trip through a relay.
type confirmedResults struct {
	rates     map[confirmedCase]float64
	roundTrip time.Duration
}

func (r *report) measureConfirmed(ctx context.Context, o *options, plan *bench.Plan) error {
	if !slices.Contains(o.kinds("all"), "redis") {
		return nil
	}
	s := &testkit.Standalone{}
	defer s.Close()
	plan.Progress("starting redis with replicas")
	var addr string
	if err := s.Try(func() { addr = startReplicated(s) }); err != nil {
		return err
	}
	roundTrip, err := pingTime(ctx, addr)
	if err != nil {
		return err
	}
	r.confirmed = confirmedResults{map[confirmedCase]float64{}, roundTrip}
	rounds := map[confirmedCase][]float64{}
	for _, c := range slices.Repeat(confirmedCases(), r.rounds) {
		rate, err := c.measure(ctx, addr)
		if err != nil {
			return fmt.Errorf("%+v: %w", c, err)
		}
		rounds[c] = append(rounds[c], rate)
		r.confirmed.rates[c] = median(rounds[c])
	}
	return r.measureEvicting(ctx, s)
}

func confirmedCases() (all []confirmedCase) {
	for _, callers := range confirmedCallers {
		for _, client := range confirmedClients {
			all = append(all, confirmedCase{client, 0, callers}, confirmedCase{client, redisadvice.Confirmations, callers})
		}
	}
	return all
}

// startReplicated starts a primary whose replicas are each behind a relay, and returns the address of one for clients.
func startReplicated(s *testkit.Standalone) string {
	primary := redistest.Start(s, "--repl-diskless-sync-delay", "0")
	relay := func() string { return startRelay(s, primary.Addr, confirmedDelay).Addr }
	for range redisadvice.Replicas {
		host, port, _ := net.SplitHostPort(relay())
		redistest.Start(s, "--replicaof", host, port)
	}
	testkit.Eventually(s, "replicas that are online", func() bool {
		return strings.Count(primary.Do("INFO", "replication"), "state=online") == redisadvice.Replicas
	})
	primary.Do("PUBLISH", "any", "write") // A replica gets writes only after its first acknowledgement.
	primary.InStep()
	return relay()
}

// pingTime returns the median time of a PING.
func pingTime(ctx context.Context, addr string) (time.Duration, error) {
	client := redis.NewClient(&redis.Options{Addr: addr})
	defer client.Close()
	var times []time.Duration
	for range 101 {
		began := time.Now()
		if err := client.Ping(ctx).Err(); err != nil {
			return 0, err
		}
		times = append(times, time.Since(began))
	}
	return median(times), nil
}

// measure returns the cycles a second of one round, with a new client that has made a cycle for each caller.
func (c confirmedCase) measure(ctx context.Context, addr string) (float64, error) {
	client := redis.NewClient(&redis.Options{Addr: addr})
	defer client.Close()
	cycle := func() error { return setAndDelete(ctx, client, c.replicas) }
	if c.client != setNX {
		d, err := c.openDriver(ctx, client)
		if err != nil {
			return 0, err
		}
		locks := pawl.New(d)
		defer locks.Close()
		cycle = func() error { return locks.Mutex(newName()).Do(ctx, func(context.Context) error { return nil }) }
	}
	if err := inParallel(c.callers, func(int) error { return cycle() }); err != nil {
		return 0, err
	}
	var cycles atomic.Int64
	began := time.Now()
	err := inParallel(c.callers, func(int) error {
		for time.Since(began) < confirmedLength {
			if err := cycle(); err != nil {
				return err
			}
			cycles.Add(1)
		}
		return nil
	})
	return float64(cycles.Load()) / time.Since(began).Seconds(), err
}

func (c confirmedCase) openDriver(ctx context.Context, client *redis.Client) (driver.Driver, error) {
	opts := &redislock.Options{} // One replica confirms by default.
	if c.replicas == 0 {
		opts.Replicas = -1
	}
	if c.client == pawlGoRedis {
		return goredis.New(client, opts), nil
	}
	return redislock.Open(ctx, "redis://"+client.Options().Addr, opts)
}

// setAndDelete is a cycle of the cheapest lock. SET shares a pipeline with WAIT, if replicas must confirm it.
func setAndDelete(ctx context.Context, client *redis.Client, replicas int) error {
	name := newName()
	pipe := client.Pipeline()
	pipe.Do(ctx, "SET", name, "holder", "NX", "PX", 30_000)
	var wait *redis.Cmd
	if replicas > 0 {
		wait = pipe.Do(ctx, "WAIT", replicas, 1000)
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	if wait != nil && wait.Val() == int64(0) {
		return errors.New("no replica has confirmed SET")
	}
	return client.Del(ctx, name).Err() //pawlvet:ignore plain-del this is the peer that pawl is compared with
}

func (r *report) confirmedTable() string {
	most := slices.Max(confirmedCallers)
	t := newTable("confirmed", "client", "1 caller", "16 callers", "256 callers", "of the unconfirmed rate, with 256")
	for replicas, title := range []string{"no", "yes"} {
		t.addGroup(title, confirmedClients, func(client string, i int) figure {
			if i < len(confirmedCallers) {
				rate, ok := r.confirmed.rates[confirmedCase{client, replicas, confirmedCallers[i]}]
				return rateFigure(rate, ok)
			}
			rate, ok := r.confirmed.rates[confirmedCase{client, replicas, most}]
			if !ok || replicas == 0 {
				return noFigure
			}
			share := rate / r.confirmed.rates[confirmedCase{client, 0, most}]
			return figure{fmt.Sprintf("%.2f", share), share, true}
		})
	}
	return t.String()
}

func rateFigure(rate float64, measured bool) figure {
	if !measured {
		return noFigure
	}
	return figure{bench.Number(&rate, 0), rate, true}
}
