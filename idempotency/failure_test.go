package idempotency

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
)

// These tests have handlers that fail, perhaps after an effect.

const outcomeUnknown = "500 problem: The request was interrupted, and its outcome is unknown."

// failing returns a handler that responds with status. If retryAfter is not empty, it sets that header.
func failing(status int, retryAfter string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if retryAfter != "" {
			w.Header().Set("Retry-After", retryAfter)
		}
		http.Error(w, "not now", status)
	}
}

func TestFailureIsReplayed(t *testing.T) {
	for _, status := range []int{408, 500, 502, 503, 504, 599} {
		inFakeTime(t, fmt.Sprint(status), func(t *testing.T, s *service) {
			s.handle = firstRun(failing(status, ""))
			s.want(s.replica(), post(), fmt.Sprint(status, " not now"))
			s.want(s.replica(), post(), fmt.Sprint("replay ", status, " not now"))
			s.wantRuns(1)
		})
	}
	inFakeTime(t, "with the Retry-After of outer middleware", func(t *testing.T, s *service) {
		s.handle = firstRun(failing(500, ""))
		h := s.replica()
		s.want(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Retry-After", "60")
			h.ServeHTTP(w, r)
		}), post(), "500 not now")
		s.want(h, post(), "replay 500 not now")
		s.wantRuns(1)
	})
	inFakeTime(t, "of an inner TimeoutHandler", func(t *testing.T, s *service) {
		work := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		s.handle = firstRun(http.TimeoutHandler(work, time.Second, "too slow").ServeHTTP)
		s.want(s.replica(), post(), "503 too slow")
		s.want(s.replica(), post(), "replay 503 too slow")
		s.wantRuns(1)
	})
}

func TestResponseThatInvitesARetryIsNotRecorded(t *testing.T) {
	for status, retryAfter := range map[int]string{409: "", 425: "", 429: "", 408: "0", 500: "1", 503: "120"} {
		inFakeTime(t, fmt.Sprint(status), func(t *testing.T, s *service) {
			s.handle = firstRun(failing(status, retryAfter))
			if w := s.want(s.replica(), post(), fmt.Sprint(status, " not now")); w.Header().Get("Retry-After") != retryAfter {
				t.Errorf("the response has the header %v", w.Header())
			}
			s.want(s.replica(), post(), "201 charge 2")
		})
	}
	inFakeTime(t, "but a success with Retry-After is", func(t *testing.T, s *service) {
		s.handle = firstRun(failing(202, "5"))
		s.want(s.replica(), post(), "202")
		s.want(s.replica(), post(), "replay 202")
	})
}

// panicOf returns the value of the panic of f, and the stack that a server would log.
func panicOf(f func()) (value any, stack string) {
	defer func() { value, stack = recover(), string(debug.Stack()) }()
	f()
	return nil, ""
}

func faultyCode(value any) { panic(value) }

func TestPanicHasAnUnknownOutcome(t *testing.T) {
	for _, value := range []any{"a bug", http.ErrAbortHandler} {
		inFakeTime(t, fmt.Sprint(value), func(t *testing.T, s *service) {
			s.handle = firstRun(func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprint(w, "half")
				faultyCode(value)
			})
			w := httptest.NewRecorder()
			got, stack := panicOf(func() { s.replica().ServeHTTP(w, post()) })
			if got != value || !strings.Contains(stack, "faultyCode") || w.Body.Len() > 0 {
				t.Errorf("the server saw the body %q and the panic %v at\n%s", w.Body, got, stack)
			}
			s.want(s.replica(), post(), "replay "+outcomeUnknown)
			s.want(s.replica(), newRequest("POST", "/charges", "amount=999"), "422 problem")
			s.wantRuns(1)
		})
	}
	inFakeTime(t, "an invalid status", func(t *testing.T, s *service) {
		s.handle = firstRun(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(42) })
		if value, _ := panicOf(func() { s.replica().ServeHTTP(httptest.NewRecorder(), post()) }); value == nil {
			t.Error("no panic, unlike in net/http")
		}
		s.want(s.replica(), post(), "replay "+outcomeUnknown)
	})
	inFakeTime(t, "is logged if it may not be recorded", func(t *testing.T, s *service) {
		s.handle = firstRun(func(http.ResponseWriter, *http.Request) {
			s.backend.Expire(nameOf("ann", "k"))
			faultyCode("a bug")
		})
		panicOf(func() { s.replica().ServeHTTP(httptest.NewRecorder(), post()) })
		s.wantLog("perhaps not recorded")
	})
	inFakeTime(t, "Goexit", func(t *testing.T, s *service) {
		s.handle = firstRun(func(http.ResponseWriter, *http.Request) { runtime.Goexit() })
		s.start(s.replica(), post(), "")()
		s.want(s.replica(), post(), "replay "+outcomeUnknown)
	})
}

func TestHandlerThatGivesUpHasAnUnknownOutcome(t *testing.T) {
	for name, test := range map[string]struct {
		end   func(*service, replica)
		cause error
	}{
		"the timeout":  {func(*service, replica) { time.Sleep(time.Minute) }, context.DeadlineExceeded},
		"a lost lease": {func(s *service, _ replica) { s.backend.Expire(nameOf("ann", "k")) }, pawl.ErrLost},
		"Close":        {func(_ *service, h replica) { h.locks.Close() }, pawl.ErrClosed},
	} {
		inFakeTime(t, name, func(t *testing.T, s *service) {
			s.handle = firstRun(func(w http.ResponseWriter, r *http.Request) {
				w.WriteHeader(http.StatusEarlyHints) // this is no response
				<-r.Context().Done()
				if cause := context.Cause(r.Context()); !errors.Is(cause, test.cause) {
					t.Errorf("the context ended with %v", cause)
				}
			})
			h := s.replica()
			wait := s.start(h, post(), outcomeUnknown)
			test.end(s, h)
			wait()
			if w := s.want(s.replica(), post(), "replay "+outcomeUnknown); w.Header().Get("Retry-After") != "" {
				t.Error("the response invites a retry")
			}
			s.wantRuns(1)
		})
	}
}

func TestSuccessAfterALostLeaseIsReplayed(t *testing.T) {
	inFakeTime(t, "", func(t *testing.T, s *service) {
		s.handle = slowly(time.Second)
		wait := s.start(s.replica(), post(), "201 charge 1")
		s.backend.Expire(nameOf("ann", "k"))
		wait()
		s.want(s.replica(), post(), "replay 201 charge 1")
		s.wantRuns(1)
	})
}
