package main

import (
	"context"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

// workTime is how long each holder keeps the lock in workCase.
const workTime = 5 * time.Millisecond

var workCase = bench.Case{Name: "work", About: "4 processes of 4 goroutines, one name, 5 ms of work",
	Kind: bench.Cycles, Goroutines: 16, Processes: 4}

// casesNamed returns the loopback cases with these names; "all" selects every one.
func casesNamed(names []string) []bench.Case {
	return slices.DeleteFunc(append(bench.Cases(), workCase), func(c bench.Case) bool {
		return !slices.Contains(names, c.Name) && !slices.Contains(names, "all")
	})
}

// withWork returns openers whose sessions, in workCase, sleep for workTime after each acquisition.
func withWork(openers map[string]bench.Opener) map[string]bench.Opener {
	wrapped := map[string]bench.Opener{}
	for name, open := range openers {
		wrapped[name] = func(ctx context.Context, url string, c bench.Case) (*bench.Session, error) {
			s, err := open(ctx, url, c)
			if err != nil || c.Name != workCase.Name {
				return s, err
			}
			lock := s.Lock
			s.Lock = func(ctx context.Context, name string) (bench.Unlocker, error) {
				l, err := lock(ctx, name)
				if err == nil {
					time.Sleep(workTime)
				}
				return l, err
			}
			return s, nil
		}
	}
	return wrapped
}
