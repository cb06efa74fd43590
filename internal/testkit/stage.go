package testkit

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
)

// Stage is a testing.TB for use outside a test: programs start real servers on it, and Close stops them. Log output is
// discarded. Methods that are not defined below panic. The zero value is ready to use.
type Stage struct {
	testing.TB // nil

	mu       sync.Mutex
	cleanups []func()
	err      error
}

func (s *Stage) Helper()                   {}
func (s *Stage) Name() string              { return "stage" }
func (s *Stage) Context() context.Context  { return context.Background() }
func (s *Stage) Logf(string, ...any)       {}
func (s *Stage) Log(...any)                {}
func (s *Stage) Fatal(a ...any)            { s.fail(errors.New(strings.TrimSpace(fmt.Sprintln(a...)))) }
func (s *Stage) Fatalf(f string, a ...any) { s.fail(fmt.Errorf(f, a...)) }
func (s *Stage) Errorf(f string, a ...any) { s.mu.Lock(); s.err = fmt.Errorf(f, a...); s.mu.Unlock() }
func (s *Stage) Cleanup(f func())          { s.mu.Lock(); s.cleanups = append(s.cleanups, f); s.mu.Unlock() }

func (s *Stage) fail(err error) {
	s.mu.Lock()
	s.err = err
	s.mu.Unlock()
	runtime.Goexit()
}

// Try runs f, which may call Fatal or Errorf, and returns that error.
func (s *Stage) Try(f func()) error {
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	<-done
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.err
	s.err = nil
	return err
}

// Close runs the cleanup functions in reverse order.
func (s *Stage) Close() {
	for i := len(s.cleanups) - 1; i >= 0; i-- {
		s.Try(s.cleanups[i])
	}
}
