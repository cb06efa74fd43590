package redislock_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/internal/locktest"
)

// commands counts what was sent to the server, the responses to INFO itself left out.
func commands(t testing.TB, info string) map[string]int64 {
	t.Helper()
	out := map[string]int64{}
	for line := range strings.SplitSeq(info, "\r\n") {
		name, rest, ok := strings.Cut(strings.TrimPrefix(line, "cmdstat_"), ":calls=")
		if !ok {
			continue
		}
		calls, _, _ := strings.Cut(rest, ",")
		n, err := strconv.ParseInt(calls, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		out[name] = n
	}
	delete(out, "info")
	return out
}

// A cycle is two scripts, and nothing else. What is sent again on a slow machine does not count: one round of five must
// be right.
func TestAcquireAndReleaseAreOneCommandEach(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	d := locktest.Open(t, s.URL, &redislock.Options{NoMessages: true}) // without heartbeats
	for _, kind := range testkit.AllKinds {
		name := kind.String()
		newContender(t, d, kind, name).get().release() // the first one of a client also says who it is
		var wrong string
		for range 5 {
			before := commands(t, text(t, raw, "INFO", "commandstats"))
			const cycles = 50
			for range cycles {
				newContender(t, d, kind, name).get().release()
			}
			after := commands(t, text(t, raw, "INFO", "commandstats"))
			wrong = ""
			if n := after["evalsha"] - before["evalsha"]; n != 2*cycles {
				wrong = fmt.Sprintf("%d scripts for %d cycles", n, cycles)
			}
			for _, c := range []string{"eval", "get|set", "ping", "subscribe"} {
				if n := after[c] - before[c]; n != 0 {
					wrong += fmt.Sprintf(" %d × %s", n, c)
				}
			}
			if n := after["publish"] - before["publish"]; n > cycles {
				wrong += fmt.Sprintf(" %d messages for %d releases", n, cycles)
			}
			if wrong == "" {
				break
			}
		}
		if wrong != "" {
			t.Errorf("%s: %s", kind, wrong)
		}
	}
}

func TestRenewalsAreBatched(t *testing.T) {
	t.Parallel()
	s, raw := start(t)
	// A subscription checks all holds when it becomes live, and those scripts would be counted too.
	d := locktest.Open(t, s.URL, &redislock.Options{NoMessages: true})
	const n = 1000
	holds := make([]driver.Hold, n)
	var wg sync.WaitGroup
	for i := range holds {
		wg.Go(func() {
			kind := testkit.AllKinds[i%len(testkit.AllKinds)]
			holds[i] = newContender(t, d, kind, fmt.Sprintf("held %d", i)).get().r.Hold
		})
	}
	wg.Wait()
	if err := d.Renew(t.Context(), holds[:1])[0]; err != nil { // so that the server knows the script
		t.Fatal(err)
	}
	do(t, raw, "DEL", "pawl:{held 0}", "pawl:{held 500}", "pawl:{held 999}")
	before := commands(t, text(t, raw, "INFO", "commandstats"))
	errs := d.Renew(t.Context(), holds)
	after := commands(t, text(t, raw, "INFO", "commandstats"))
	for i, err := range errs {
		gone := i == 0 || i == 500 || i == 999
		if gone != (err == driver.ErrNotHeld) || !gone && err != nil {
			t.Errorf("%shold %d (%s): %v", testkit.ViolationIf(gone && err == nil), i, holds[i].Kind, err)
		}
	}
	if calls := after["evalsha"] - before["evalsha"]; calls < 1 || calls > n/100 {
		t.Errorf("%d scripts for %d holds", calls, n)
	}
}
