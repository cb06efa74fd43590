package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/pawl-lock/pawl/internal/testkit"
)

// workers is how many goroutines each client has.
const workers = 4

// runPlan runs the trials of each store one after another, and some stores beside one another.
func runPlan(plan []trial, out string, beside int) (all []result, err error) {
	end, err := prepareClocks()
	defer end()
	if err != nil {
		return nil, fmt.Errorf("no clocks that can be set: %w", err)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	free := make(chan bool, beside)
	for _, s := range slices.Backward(stores) { // those that take longest first
		var mine []trial
		for _, t := range plan {
			if t.Store == s.name {
				mine = append(mine, t)
			}
		}
		free <- true
		wg.Go(func() {
			defer func() { <-free }()
			runStore(s, mine, out, func(r result) {
				mu.Lock()
				defer mu.Unlock()
				fmt.Print(r)
				all = append(all, r)
			})
		})
	}
	wg.Wait()
	return all, nil
}

// runStore runs trials over the same servers, as long as they are as good as new.
func runStore(s store, trials []trial, out string, tell func(result)) {
	var st *testkit.Stage
	var on *servers
	for _, t := range trials {
		r := result{trial: t}
		if st == nil {
			st = &testkit.Stage{}
			r.err = st.Try(func() { on = s.start(st) })
		}
		dir := filepath.Join(out, t.name())
		if r.err == nil {
			var all []record
			r.err = st.Try(func() {
				var err error
				if all, err = (&experiment{trial: t, store: s, servers: on, dir: dir,
					workers: workers}).run(); err != nil {
					st.Fatal(err)
				}
			})
			if r.err == nil { // else a fault may be missing in the history, and what it explains
				r.judge(s, newHistory(t, s.queue, all))
			}
		}
		r.err = errors.Join(r.err, r.keep(dir))
		tell(r)
		if r.err != nil || t.spoils() {
			st.Close()
			st = nil
		}
	}
	if st != nil {
		st.Close()
	}
}

func (t trial) name() string {
	return strings.ReplaceAll(t.Store+"-"+strings.Join(t.Faults, "+"), " ", "-")
}

func (t trial) spoils() bool {
	return slices.ContainsFunc(t.Faults, func(name string) bool { f, _ := findFault(name); return f.spoils })
}
