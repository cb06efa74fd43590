package server

import (
	"testing"
	"testing/synctest"
	"time"
)

// A lane leaves with its share of the callers, and the other one is passed over once at most.
func TestLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{callers: 16, senders: maxPipelines, ready: make(chan []*call, maxPipelines), sent: time.Now()}
		for _, step := range []struct {
			why         string
			after       time.Duration
			lane        *lane
			come, leave int
		}{
			{"one release is no share", 0, &s.ends, 1, 0},
			{"nor is it with three others", 0, &s.others, 3, 0},
			{"four others go without it", 0, &s.others, 1, 4},
			{"the next four take it along", 0, &s.others, 4, 5},
			{"one other is no share", 0, &s.others, 1, 0},
			{"all go when the crowd is late", 2 * gather, &s.ends, 1, 2},
			{"four releases go", 0, &s.ends, 4, 4},
			{"there is no fifth pipeline", 0, &s.ends, 4, 0},
		} {
			time.Sleep(step.after)
			s.update(func() { step.lane.calls = append(step.lane.calls, make([]*call, step.come)...) })
			var left []*call
			if len(s.ready) > 0 {
				left = <-s.ready
			}
			if len(left) != step.leave {
				t.Fatalf("%s: %d calls left, want %d", step.why, len(left), step.leave)
			}
		}
	})
}
