package redlock

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

func TestOfferFollowsTheSlowestClock(t *testing.T) {
	const ms = time.Millisecond
	type vote struct {
		member        int
		at            time.Duration // when the member read its clock
		offset, delay time.Duration // of that clock, and of the request and of the response
	}
	for name, c := range map[string]struct {
		votes []vote
		lag   time.Duration // of the offer behind a clock without an offset, apart from the allowance for drift
	}{
		"skew":                {[]vote{{0, 0, 0, ms}, {1, 0, -20 * ms, ms}, {2, 0, time.Hour, ms}}, 21 * ms},
		"a slow response":     {[]vote{{0, 0, 0, ms}, {0, 500 * ms, 0, 200 * ms}}, ms},
		"a clock is set back": {[]vote{{0, 0, time.Hour, ms}, {0, 500 * ms, 0, ms}}, ms},
	} {
		start, wall := driver.Instant(time.Hour), time.Unix(1e9, 0)
		estimate := clocks{readings: make([]reading, 3)}
		for i := range estimate.readings {
			if offer := estimate.offer(start); offer != 0 {
				t.Errorf("the offer is %d after the votes of %d members", offer, i)
			}
			estimate.record(&member{index: i}, wall.Add(time.Hour).UnixMicro(), start, start)
		}
		for _, v := range c.votes {
			estimate.record(&member{index: v.member}, wall.Add(v.at+v.offset).UnixMicro(), start.Add(v.at-v.delay),
				start.Add(v.at+v.delay))
		}
		const elapsed = 2 * time.Second
		lag := wall.Add(elapsed).Sub(time.UnixMicro(estimate.offer(start.Add(elapsed))))
		if lag < c.lag || lag > c.lag+elapsed/1000 {
			t.Errorf("%s: the offer lags by %v, want %v", name, lag, c.lag)
		}
	}
}
