//go:build linux

package faults

import (
	"encoding/hex"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// lastingFrom returns a rule with the fault f for the first request that contains text, and for all later requests.
func lastingFrom(text string, f fault) rule {
	inHex := hex.EncodeToString([]byte(text)) // as in some statements of sqllock
	var begun atomic.Bool
	return func(request string) fault {
		if strings.Contains(request, text) || strings.Contains(request, inHex) {
			begun.Store(true)
		}
		if begun.Load() {
			return f
		}
		return noFault
	}
}

// testOutage checks that no retry prolongs a call or changes its exit code, if the server stays silent or keeps failing.
func (s *server) testOutage(t *testing.T) {
	// The margin is for a busy machine. TestRetryEndsWithItsTimeout in package cli has the exact times.
	const storeTimeout, wait, margin = 3 * time.Second, time.Second, 4 * time.Second
	calls := []struct {
		name, line string
		limit      time.Duration
	}{
		{"run-nonblock", "run -n NAME echo ran", storeTimeout},
		{"run", "run -w 1s NAME echo ran", wait + storeTimeout},
		// It reads the job's history twice, with a timeout of 3 s each time.
		{"schedule", "run --schedule DAILY -w 1s NAME echo ran", wait + 6*time.Second},
		{"acquire", "acquire --fair --ttl 1h -w 1s NAME", wait + storeTimeout},
		{"release", "release ", storeTimeout},
	}

	for _, c := range calls {
		for _, f := range []fault{silence, errorBefore, closeBefore} {
			for stage, text := range map[string]string{"opening": "", "opened": namePrefix} {
				t.Run(c.name+"/"+string(f)+"/"+stage, func(t *testing.T) {
					t.Parallel()
					trial := s.newTrial(t, lastingFrom(text, f))
					line := "--store-timeout=" + storeTimeout.String() + " " + c.line
					if c.name == "release" {
						line += trial.acquireTicket()
					}

					begin := time.Now()
					call := trial.start(line)
					if output := call.wantCode(69); output != "" {
						t.Errorf("VIOLATION: without the lock, the call has printed %q", output)
					}
					if took := time.Since(begin); took > c.limit+margin {
						t.Errorf("the call took %v, and its limit is %v", took, c.limit)
					}
					if c.name == "release" && stage == "opened" {
						call.wantMessage("may have been renewed")
					}
				})
			}
		}
	}
}

// testOutageAfterGrant lets the server apply each request of acquire in turn, and fail from then on. If that leaves a hold
// without a ticket, the message must say so.
func (s *server) testOutageAfterGrant(t *testing.T) {
	for name, sig := range map[string]syscall.Signal{"signal": syscall.SIGTERM, "timeout": 0} {
		for _, f := range []fault{silence, closeBefore} {
			t.Run(name+"/"+string(f), func(t *testing.T) {
				t.Parallel()
				s.newTrial(t, nil).acquireTicket() // Redis now has the script.

				for n := int64(1); n <= 20; n++ {
					trial, c := s.acquireIntoOutage(t, n, f, sig)
					if len(trial.holders()) > 0 && c.stdout() == "" {
						c.wantExpiry(trial.holders()[0].Remaining)
						return
					}
				}
				t.Error("no request has left a hold")
			})
		}
	}
}

// acquireIntoOutage runs acquire to its end. The response to request number n, counted from the first one for the lock,
// is lost. pawl then gets sig, and all later requests have the fault f.
func (s *server) acquireIntoOutage(t *testing.T, n int64, f fault, sig syscall.Signal) (*trial, *call) {
	var requests atomic.Int64
	fromFirstRequest := lastingFrom(namePrefix, f)
	trial := s.newTrial(t, func(request string) fault {
		if fromFirstRequest(request) == noFault {
			return noFault
		}
		if requests.Load() < n && s.isUnrelated(request) {
			return noFault
		}

		switch i := requests.Add(1); {
		case i < n:
			return noFault
		case i == n:
			return closeAfter
		}
		return f
	})

	c := trial.start("acquire --ttl 1h -w 3s NAME")
	testkit.Eventually(t, fmt.Sprint("pawl repeats request ", n), func() bool { return requests.Load() > n || c.stderr() != "" })
	c.cmd.Process.Signal(sig)
	<-c.done
	return trial, c
}

// isUnrelated reports whether request is certainly not for a lock. The driver of Redis describes its client beside the
// first acquisition, so the order of those requests differs from run to run.
func (s *server) isUnrelated(request string) bool {
	return s.namesLockInEachRequest && !strings.Contains(request, namePrefix)
}

// wantExpiry checks that c has named the time at which a hold expires.
func (c *call) wantExpiry(remaining time.Duration) {
	c.t.Helper()
	_, text, _ := strings.Cut(c.stderr(), "may stay held until it expires at ")
	at, err := time.Parse(time.RFC3339+".\n", text)
	if err != nil || (time.Until(at)-remaining).Abs() > time.Minute || strings.Contains(c.stderr(), "before the lock was acquired") {
		c.t.Errorf("a hold remains for %v, and the messages are: %s", remaining, c.stderr())
	}
}

// testFailedRenewals checks that pawl names the server's error when it stops a command.
func (s *server) testFailedRenewals(t *testing.T) {
	for name, flags := range map[string]string{"run": "", "schedule": "--schedule DAILY"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var failing atomic.Bool
			trial := s.newTrial(t, func(string) fault {
				if failing.Load() {
					return errorBefore
				}
				return noFault
			})

			c := trial.start("run -v -w 1m --ttl 6s " + flags + " NAME sleep 80")
			c.awaitMessage("acquired after")
			failing.Store(true)

			c.wantCode(75)
			c.wantMessage("(exit 75)")
			_, reason, _ := strings.Cut(c.stderr(), "did not confirm a renewal in time")
			reason, _, _ = strings.Cut(reason, "\n")
			if !strings.Contains(reason, injected) {
				t.Errorf("the reason for stopping the command lacks the server's error: %s", c.stderr())
			}
		})
	}
}
