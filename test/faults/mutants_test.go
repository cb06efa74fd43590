package main

import (
	"cmp"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"
)

// The test binary also runs as the client processes.
func TestMain(m *testing.M) {
	if os.Getenv(clientEnv) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// Each mutant must violate the rule that it names, and the unmodified driver must violate none.
func TestMutants(t *testing.T) {
	all := map[string]mutant{"": {fault: "client killed"}}
	for name, m := range mutants {
		all[name] = m
	}
	redis := backends[0]
	slots := make(chan bool, 4) // They mostly wait.
	for name, m := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			slots <- true
			defer func() { <-slots }()
			f, ok := findFault(m.fault)
			if !ok {
				t.Fatalf("no fault %q", m.fault)
			}
			if m.rule != "" {
				f.ttl = cmp.Or(m.ttl, 500*time.Millisecond)
			}
			servers := redis.start(t)
			var seen []finding
			for begin := time.Now(); time.Since(begin) < time.Minute; {
				r := rand.New(rand.NewPCG(1, uint64(time.Since(begin))))
				x := &experiment{trial: newTrial(r, redis.name, []fault{f}, 5*time.Second), backend: redis,
					servers: servers, dir: t.TempDir(), workers: 3, mutant: name}
				all, err := x.run()
				if err != nil {
					t.Fatal(err)
				}
				seen = append(seen, newHistory(x.trial, redis.queueDelay, all).check()...)
				if m.rule == "" || slices.ContainsFunc(seen, func(f finding) bool { return f.rule == m.rule }) {
					break
				}
			}
			if m.rule == "" && len(seen) > 0 {
				prefix := ""
				if slices.ContainsFunc(seen, func(f finding) bool { return V.admits(f.severity) }) {
					prefix = "VIOLATION: " // two holders, or tokens out of order
				}
				t.Errorf("%sfindings without a mutant: %v", prefix, seen)
			}
			if m.rule != "" && !slices.ContainsFunc(seen, func(f finding) bool { return f.rule == m.rule }) {
				t.Errorf("in a minute nothing broke %q; found %v", m.rule, seen)
			}
		})
	}
}
