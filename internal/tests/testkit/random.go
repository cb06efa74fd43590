package testkit

import (
	"math/rand/v2"
	"sync"
	"time"
)

// Random yields the random inputs of a test. It is safe for concurrent use.
type Random struct{ *rand.Rand }

// NewRandom returns a generator whose sequence depends only on seed.
func NewRandom(seed uint64) Random {
	return Random{rand.New(&lockedSource{source: rand.NewPCG(seed, 0)})}
}

// Duration returns a duration from zero up to, but not including, limit.
func (r Random) Duration(limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
