package etcdlock

import (
	"testing"
	"time"
)

var (
	someTime      = time.Unix(1e9, 0)
	quickResponse = success{latency: time.Millisecond}
	slowResponse  = success{latency: 400 * time.Millisecond}
)

// creditsAfter returns how many copies the waiting requests may send once others have succeeded.
func creditsAfter(waiting, succeeded int, s success) (credits int) {
	var b budget
	for range waiting + succeeded {
		b.begin()
	}
	for range succeeded {
		b.earn(someTime, s)
		b.end()
	}
	for b.spendCredit() {
		credits++
	}
	return credits
}

func TestBudgetPaysForCopiesOnlyIfTheyHelp(t *testing.T) {
	for what, c := range map[string]struct {
		waiting, succeeded int
		success            success
		want               int
	}{
		"one of three members is hung": {1000, 2000, quickResponse, 1000},
		"few responses are quick":      {1000, 10, quickResponse, 10},
		"the cluster is slow":          {1000, 2000, slowResponse, 0},
		"a probe has won":              {1000, 1, success{latency: time.Second, charged: true}, creditsPerWin},
		"a probe has won quickly":      {1000, 1, success{latency: time.Millisecond, charged: true}, 1000},
		"nothing waits":                {0, 2000, quickResponse, 0},
	} {
		if got := creditsAfter(c.waiting, c.succeeded, c.success); got != c.want {
			t.Errorf("%s: %d credits, want %d", what, got, c.want)
		}
	}
}

func TestBudgetAllowsOneProbeInEachDelay(t *testing.T) {
	for latency, want := range map[time.Duration]time.Duration{
		time.Millisecond:       hedgeDelay,
		400 * time.Millisecond: 500 * time.Millisecond,
		time.Minute:            maxHedgeDelay,
	} {
		var b budget
		b.earn(someTime, success{latency: latency})
		if got := b.delay(someTime); got != want {
			t.Errorf("after a response in %v the delay is %v, want %v", latency, got, want)
		}
		first, early, due := b.spendProbe(someTime), b.spendProbe(someTime.Add(want-1)), b.spendProbe(someTime.Add(want))
		if !first || early || !due {
			t.Errorf("after a response in %v: the first probe is allowed: %v, an early one: %v, one after %v: %v",
				latency, first, early, want, due)
		}
		if got := b.delay(someTime.Add(maxHedgeDelay)); got != hedgeDelay {
			t.Errorf("a response in %v still causes a delay of %v when it is old", latency, got)
		}
	}
}

func TestLeftoverOfASlowPeriodDelaysNoHedge(t *testing.T) {
	var b budget
	b.earn(someTime, quickResponse)
	for _, c := range []struct{ after, want time.Duration }{{time.Second, hedgeDelay}, {quickFor, slowResponse.latency * 5 / 4}} {
		now := someTime.Add(c.after)
		b.earn(now, slowResponse)
		if got := b.delay(now); got != c.want {
			t.Errorf("a slow response %v after a quick one causes a delay of %v, want %v", c.after, got, c.want)
		}
	}
}
