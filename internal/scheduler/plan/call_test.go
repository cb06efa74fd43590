package plan

import (
	"math"
	"testing"
	"time"
)

func TestOfCall(t *testing.T) {
	const s = time.Second
	tick := time.Date(2030, 1, 31, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct{ period, at, want time.Duration }{
		{10 * s, 1 * s, 0},
		{10 * s, 9 * s, 10 * s},
		{9 * s, 6*s - 1, 0},
		{9 * s, 6 * s, 9 * s},
		{s, 0, 0},
		{30 * s, 20*s - 1, 0},
		{30 * s, 20 * s, 30 * s},
		{time.Hour, -10 * s, 0},
		{time.Hour, -10*s - 1, -time.Hour},
	} {
		if got := OfCall(Every(c.period), tick.Add(c.at)).Sub(tick); got != c.want {
			t.Errorf("with a period of %v, a call at %v belongs to the tick at %v, want %v", c.period, c.at, got, c.want)
		}
	}
	if got := OfCall(Single(tick), tick.Add(-10*s)); !got.Equal(tick) {
		t.Errorf("a call just before the first tick belongs to %v", got)
	}
}

func TestPlanWithOneTickHasNoGap(t *testing.T) {
	tick := time.Date(2030, 1, 31, 0, 0, 0, 0, time.UTC)
	for _, from := range []time.Time{tick.Add(-time.Hour), tick} {
		if gap := ShortestGap(Single(tick), from, 3); gap != math.MaxInt64 {
			t.Errorf("from %v: got %v", from, gap)
		}
	}
}
