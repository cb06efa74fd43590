package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// This file measures a contended lock whose backend is in the same data center.

const (
	// nearDelay is added to each request. It is not split between the directions, so that the relay wakes up less often.
	nearDelay = time.Millisecond

	nearWork      = 10 * time.Millisecond
	nearProcesses = 4
	nearLength    = 5 * time.Second
)

// nearClients are the clients of that measurement, by backend.
var nearClients = map[string][]string{
	"redis":     {pawlGoRedis, "rueidislock", "bsm/redislock", "redsync"},
	"redlock":   {pawlGoRedis, "redsync"},
	"postgres":  {"pawl", "pg_advisory_lock"},
	"mysql-8.4": {"pawl", "GET_LOCK"},
	"etcd":      {"pawl", "concurrency.Mutex"},
	"zk":        {"pawl", withoutContext},
}

// A nearResult has the figures of one client.
type nearResult struct {
	one, eight contention // by the number of callers in each process
}

// A contention is the result of callers that loop on one name.
type contention struct {
	leases      float64       // in a second
	longestWait time.Duration // of a call of Lock, including those that the end of the run cancelled
}

// A nearGroup has the results of one backend, by client.
type nearGroup struct {
	backend *backend
	found   map[string]nearResult
}

// measureNear measures one backend at a time, and one client at a time: at this round trip, processor time counts.
func (r *report) measureNear(ctx context.Context, o *options, plan *bench.Plan) error {
	for _, kind := range o.kinds("all") {
		clients := slices.DeleteFunc(slices.Clone(nearClients[kind]), func(c string) bool { return !selected(c, list(o.clients)) })
		if len(clients) == 0 {
			continue
		}
		g, err := measureNearGroup(ctx, kind, clients, r.rounds, plan.Progress)
		if err != nil {
			return err
		}
		r.near = append(r.near, g)
	}
	return nil
}

func measureNearGroup(ctx context.Context, kind string, clients []string, rounds int, say func(string)) (nearGroup, error) {
	s := &testkit.Standalone{}
	defer s.Close()
	started, err := launch(s, []string{kind}, setup{durable: true, delay: nearDelay, quorum: 3}, say)
	if err != nil {
		return nearGroup{}, err
	}
	b := started[0]
	if err := b.setDelay(nearDelay, 0); err != nil {
		return nearGroup{}, err
	}
	b.awaitReady(ctx, say)
	found, err := interleave(clients, rounds, func(client string) (nearResult, error) {
		return meter{openers[client], b.urlFor(client), nearWork}.measureNear(ctx)
	})
	if err != nil {
		return nearGroup{}, fmt.Errorf("%s, %w", kind, err)
	}
	return nearGroup{b, found}, nil
}

// takeTurns measures each client once in every round, and returns its results by round. Each round begins with the next
// client, so that neither a cold server nor a busy moment of the machine decides a comparison.
func takeTurns[T any](clients []string, rounds int, measure func(client string) (T, error)) (map[string][]T, error) {
	results := map[string][]T{}
	for round := range rounds {
		for i := range clients {
			client := clients[(round+i)%len(clients)]
			result, err := measure(client)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", client, err)
			}
			results[client] = append(results[client], result)
		}
	}
	return results, nil
}

// interleave lets the clients take turns, and returns their medians.
func interleave(clients []string, rounds int, measure func(client string) (nearResult, error)) (map[string]nearResult, error) {
	results, err := takeTurns(clients, rounds, measure)
	if err != nil {
		return nil, err
	}
	found := map[string]nearResult{}
	for _, client := range clients {
		found[client] = medianNearResult(results[client])
	}
	return found, nil
}

func medianNearResult(rounds []nearResult) nearResult {
	var one, eight []contention
	for _, round := range rounds {
		one = append(one, round.one)
		eight = append(eight, round.eight)
	}
	return nearResult{one: medianContention(one), eight: medianContention(eight)}
}

func medianContention(rounds []contention) contention {
	var leases []float64
	var waits []time.Duration
	for _, round := range rounds {
		leases = append(leases, round.leases)
		waits = append(waits, round.longestWait)
	}
	return contention{leases: median(leases), longestWait: median(waits)}
}

func (m meter) measureNear(ctx context.Context) (found nearResult, err error) {
	found.one, err = m.contention(ctx, loopingAlone)
	if err != nil {
		return found, err
	}
	found.eight, err = m.contention(ctx, looping)
	return found, err
}

func (m meter) contention(ctx context.Context, d demand) (contention, error) {
	log, err := m.runScenario(ctx, scenario{"near", d, nearProcesses, nearLength})
	if err != nil {
		return contention{}, err
	}
	if log.hasTwoHolders() {
		return contention{}, errTwoHolders
	}
	return log.contention(), errors.Join(log.failures...)
}

func (l *loadLog) contention() contention {
	found := contention{leases: float64(len(l.served())) / l.to.Sub(l.from).Seconds()}
	for _, c := range l.calls {
		if !c.returned.Before(l.from) {
			found.longestWait = max(found.longestWait, c.returned.Sub(c.began))
		}
	}
	return found
}
