package server

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTimeoutIsLongOnlyWhileTheServerMayBeSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l latency
		expect := func(when string, p Priority, want time.Duration) {
			t.Helper()
			if got := l.timeout(p); got != want {
				t.Errorf("%s: the timeout is %v, want %v", when, got, want)
			}
		}
		l.observeTimeout()
		expect("after a timeout", Ordinary, slowTimeout)
		expect("for a renewal", Renewal, firstTimeout)
		l.observeRTT(time.Millisecond)
		expect("after a dead connection was replaced", Ordinary, firstTimeout)

		l.observeRTT(600 * time.Millisecond)
		for range 100 {
			l.observeRTT(time.Millisecond)
		}
		expect("after one slow response among many", Finishing, slowTimeout)
		time.Sleep(slowFor)
		expect("later", Ordinary, firstTimeout)
	})
}
