package main

import (
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// segmentSize is the payload of a TCP segment on Ethernet. A host can vanish between any two segments.
const segmentSize = 1448

// A silencer makes the connections of a client go silent, each at a random point of its conversation with the server.
type silencer struct {
	mu   sync.Mutex
	rand *rand.Rand            // nil until silence is called
	left map[*testkit.Link]int // segments that each connection may still send
}

func (s *silencer) attach(p *testkit.Proxy) { p.Watch(readSegment, s.inspect) }

// silence lets each connection send one to four more segments, and gives them the time d to do so.
func (s *silencer) silence(seed uint64, d time.Duration) {
	s.mu.Lock()
	s.rand, s.left = rand.New(rand.NewPCG(seed, 0)), map[*testkit.Link]int{}
	s.mu.Unlock()
	time.Sleep(d)
}

func (s *silencer) inspect(l *testkit.Link, w testkit.Direction, _ []byte) testkit.Action {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.rand == nil {
		return testkit.Pass
	}
	if _, ok := s.left[l]; !ok {
		s.left[l] = 1 + s.rand.IntN(4)
	}
	if s.left[l] == 0 {
		return testkit.Drop
	}
	if w == testkit.Up {
		s.left[l]--
	}
	return testkit.Pass
}

func readSegment(from io.Reader) ([]byte, error) {
	buf := make([]byte, segmentSize)
	n, err := from.Read(buf)
	return buf[:n], err
}
