package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// runPlan runs the trials of each backend in sequence, and several backends in parallel.
func runPlan(plan []trial, out string, parallel int) (all []result, err error) {
	cleanup, err := prepareClocks()
	if err != nil {
		return nil, fmt.Errorf("building the clock shim: %w", err)
	}
	defer cleanup()
	var wg sync.WaitGroup
	var mu sync.Mutex
	running := make(chan struct{}, parallel)
	trials := map[string][]trial{}
	for _, t := range plan {
		trials[t.Backend] = append(trials[t.Backend], t)
	}
	longestFirst := func(a, b backend) int { return len(trials[b.name]) - len(trials[a.name]) }
	for _, b := range slices.SortedStableFunc(slices.Values(backends), longestFirst) {
		running <- struct{}{}
		wg.Go(func() {
			defer func() { <-running }()
			runBackend(b, trials[b.name], out, func(r result) {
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

// A deployment is a set of servers that is started on first use.
type deployment struct {
	start   startFunc
	stage   *testkit.Standalone
	servers *servers
}

// run runs one trial and returns its history.
func (d *deployment) run(t trial, dir string) (h *history, err error) {
	if d.stage == nil {
		d.stage = &testkit.Standalone{}
		if err := d.stage.Try(func() { d.servers = d.start(d.stage) }); err != nil {
			return nil, err
		}
	}
	x := &experiment{trial: t, servers: d.servers, dir: dir}
	serverErr := d.stage.Try(func() { h, err = x.run() })
	return h, errors.Join(serverErr, err)
}

// saveLogs copies the output of the servers that offer it to dir, before stop deletes it.
func (d *deployment) saveLogs(dir string) error {
	if d.servers == nil {
		return nil
	}
	err := os.MkdirAll(dir, 0o755)
	for i, n := range d.servers.nodes {
		if n, ok := n.(interface{ Output() string }); ok && err == nil {
			err = os.WriteFile(filepath.Join(dir, fmt.Sprintf("server-%d.log", i)), []byte(n.Output()), 0o644)
		}
	}
	return err
}

func (d *deployment) stop() {
	if d.stage != nil {
		d.stage.Close()
		d.stage, d.servers = nil, nil
	}
}

// runBackend runs trials on shared servers. It replaces them after a trial that left them unusable.
func runBackend(b backend, trials []trial, out string, report func(result)) {
	shared := &deployment{start: b.start}
	defer shared.stop()
	for _, t := range trials {
		d := shared
		if start := b.topologies[t.Faults[0]]; start != nil {
			d = &deployment{start: start}
		}
		r, dir, began := result{trial: t}, filepath.Join(out, t.name()), time.Now()
		h, err := d.run(t, dir)
		if err == nil { // Otherwise the history may lack a fault that explains a finding.
			r.judge(b, h)
		}
		if r.err = err; !r.passed() {
			err = errors.Join(err, d.saveLogs(dir))
		}
		r.err = errors.Join(err, r.save(dir))
		r.took = time.Since(began)
		report(r)
		if d != shared || !r.passed() || !t.leavesServersUsable() {
			d.stop()
		}
	}
}
