package locktest

import (
	"strconv"
	"testing"

	"github.com/pawl-lock/pawl/internal/tests/redisadvice"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// This file starts the set-ups that docs/operations/redis.md advises. A test of a failover uses them unless it is about another one.

// AdvisedSentinel starts a primary, its replicas and their Sentinels. args are added to the servers' command lines.
func AdvisedSentinel(t testing.TB, args ...string) *redistest.Sentinel {
	t.Helper()
	s := redistest.NewSentinel(t, append(redisadvice.ServerArgs(), args...)...)
	for _, x := range s.Sentinels {
		x.Do("SENTINEL", "SET", "mymaster", "down-after-milliseconds", strconv.Itoa(redisadvice.FailureMillis))
	}
	s.Whole()
	s.Primary().InStep()
	return s
}

// AdvisedCluster starts the smallest cluster that fails over by itself.
func AdvisedCluster(t testing.TB) *redistest.Cluster {
	t.Helper()
	c := redistest.NewCluster(t, redisadvice.Primaries, true, redisadvice.FailureMillis)
	c.Replicas = redisadvice.CompleteCluster(t, redistest.Start, c.Primaries, c.Replicas)
	return c
}

// Confirmed returns the advised options of a driver.
func Confirmed() *redislock.Options { return &redislock.Options{Replicas: redisadvice.Confirmations} }

// EveryOtherConfirmed returns the options of the i-th driver of a test: the advised ones and the default, in turn.
func EveryOtherConfirmed(i int) *redislock.Options {
	if i%2 == 0 {
		return Confirmed()
	}
	return &redislock.Options{}
}
