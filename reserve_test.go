package pawl

import (
	"strconv"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

func TestReservesAreBounded(t *testing.T) {
	rs := reserves{}
	for i := range 2 * maxReserves {
		rs.add(queueKey{name: strconv.Itoa(i)})
	}
	if len(rs) != maxReserves {
		t.Errorf("%d reserves, want %d", len(rs), maxReserves)
	}
}

// Work that has hung repeatedly leaves an estimate that no lease corrects.
func TestReserveShrinksBelowAWrongEstimate(t *testing.T) {
	r := reserve{time: 500 * time.Millisecond, work: 300 * time.Millisecond}
	for range 16 {
		r.shrink()
	}
	if r.time >= 300*time.Millisecond {
		t.Errorf("the reserve is still %v", r.time)
	}
}

func TestYieldDoesNotShortenTheWaitOfARequest(t *testing.T) {
	now := driver.Now()
	w := waiter{since: now, sent: now.Add(50 * time.Second), urgency: urgency{deadline: now.Add(time.Minute)}}
	w.urgency.markYielded()
	if got := w.requestDeadline().Sub(w.sent); got != time.Minute {
		t.Errorf("the backend is told of a wait of %v, want a minute", got)
	}
}
