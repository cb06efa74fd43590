package sim

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

var (
	backendsFlag = flag.String("backends", "", "the backends to use, separated by commas (default: all)")
	fromFlag     = flag.Uint64("from", 0, "the first seed of TestSearch (default: from the clock)")
	forFlag      = flag.Duration("for", 0, "how long TestSearch runs")
	firstFlag    = flag.Bool("first", false, "end TestSearch at its first failure")
	saveFlag     = flag.String("save", "", "let TestSearch look for a program that fails under many seeds, and write it to this file")
	withFlag     = flag.String("with", "", "skip the programs that lack this operation, fault or field of a step")
	outFlag      = flag.String("out", "", "the directory for failing programs (default: the temporary directory)")
	shrinkFlag   = flag.Duration("shrink", 30*time.Second, "how long a failing program is shrunk")
	reportsFlag  = flag.Int("reports", 1, "how many failures of each check and backend are shrunk and printed")
)

func TestMain(m *testing.M) {
	if repeatable { // a second processor or a garbage collection would reorder goroutines
		runtime.GOMAXPROCS(1)
		debug.SetGCPercent(-1)
		debug.SetMemoryLimit(2 << 30) // except in a run that would exhaust the memory
	}
	os.Exit(m.Run())
}

// fixedSeeds is how many seeds TestFixedSeeds runs on each backend. With the other tests, they take about
// two minutes.
var fixedSeeds = map[string]uint64{
	"memory": 2500, "records-polling": 600, "records-watching": 600, "redis": 250, "redisson": 120, "plain": 200,
	"redlock-memory": 500, "redlock-redis": 40,
}

// shortDivisor is by how much -short divides fixedSeeds.
const shortDivisor = 5

func TestFixedSeeds(t *testing.T) {
	for _, b := range chosenBackends(t) {
		t.Run(b.name, func(t *testing.T) {
			s := newSearch(b)
			seeds := fixedSeeds[b.name]
			if testing.Short() {
				seeds /= shortDivisor
			}
			for seed := range seeds {
				s.try(t, seed+1)
			}
			t.Log(s)
		})
	}
}

// TestSearch gives each backend the same share of its time. It tries at least one seed.
func TestSearch(t *testing.T) {
	if *forFlag <= 0 {
		t.Skip("it needs the flag -for: use make simulate")
	}
	from := *fromFlag
	if from == 0 {
		from = uint64(time.Now().UnixMicro())
	}
	fmt.Println("searching from the seed", from)
	var searches []*search
	for _, b := range chosenBackends(t) {
		searches = append(searches, newSearch(b))
	}
	for end := time.Now().Add(*forFlag); ; {
		s := slices.MinFunc(searches, func(a, b *search) int { return cmp.Compare(a.took, b.took) })
		s.try(t, from+s.seeds)
		if time.Now().After(end) || *firstFlag && t.Failed() || s.savedFailures >= reliableFailures {
			break
		}
	}
	for _, s := range searches {
		fmt.Println(s)
	}
}

func chosenBackends(t *testing.T) []*backend {
	if *backendsFlag == "" {
		return backends
	}
	var chosen []*backend
	for name := range strings.SplitSeq(*backendsFlag, ",") {
		b, err := backendNamed(name)
		if err != nil {
			t.Fatal(err)
		}
		chosen = append(chosen, b)
	}
	return chosen
}

// search is the progress of trying seeds on one backend.
type search struct {
	backend         *backend
	target          workload.Target
	seeds           uint64
	calls, requests int
	took            time.Duration  // without shrinking
	failures        map[string]int // by check
	waited, excused time.Duration  // see workload.Waiting
	savedFailures   int            // under how many seeds the program fails that -save has written
}

func newSearch(b *backend) *search {
	return &search{backend: b, target: b.target(), failures: map[string]int{}}
}

func (s *search) String() string {
	return fmt.Sprintf("%s: %d seeds, %d calls and %d requests in %v; %.0f %% of the waiting time excused; failures: %v",
		s.backend.name, s.seeds, s.calls, s.requests, s.took.Round(time.Millisecond),
		100*float64(s.excused)/float64(max(s.waited, 1)), s.failures)
}

// try runs the program of a seed, and reports it if it fails.
func (s *search) try(t *testing.T, seed uint64) {
	began := time.Now()
	p := workload.Generate(s.target, seed)
	s.seeds++
	if *withFlag != "" && !p.Uses(*withFlag) {
		s.took += time.Since(began)
		return
	}
	defer s.recordSeed(t, seed)()
	r := runAndCollect(t, s.backend, p, logNothing)
	s.calls += r.calls
	s.waited += r.waited
	s.excused += r.excused
	s.requests += r.requests
	s.took += time.Since(began)
	if len(r.violations) == 0 {
		return
	}
	v := r.violations[0]
	s.failures[v.Check]++
	if *saveFlag != "" {
		p, _ = s.shrink(t, p, v)
		s.saveIfBest(t, p)
		return
	}
	if s.failures[v.Check] <= *reportsFlag {
		s.report(t, p, v)
		return
	}
	t.Errorf("VIOLATION: %s, seed %d: %v", s.backend.name, seed, r.violations)
}

// recordSeed writes the flags that repeat a seed to a file, until remove is called. So the file remains if a panic inside
// the client ends the process.
func (s *search) recordSeed(t *testing.T, seed uint64) (remove func()) {
	path := outPath(fmt.Sprintf("pawl-sim-running-%d.txt", os.Getpid()))
	flags := fmt.Appendf(nil, "-backends %s -from %d\n", s.backend.name, seed)
	if err := os.WriteFile(path, flags, 0o666); err != nil {
		t.Fatal(err)
	}
	return func() { os.Remove(path) }
}

func outPath(name string) string { return filepath.Join(cmp.Or(*outFlag, os.TempDir()), name) }

// report shrinks and saves a program that has the violation v.
func (s *search) report(t *testing.T, p *workload.Program, v workload.Violation) {
	seed := p.Seed
	p, v = s.shrink(t, p, v)
	path := outPath(fmt.Sprintf("%s-%s-%d.json", s.backend.name, v.Check, seed))
	writeProgram(t, path, p)
	t.Errorf("VIOLATION: %s, seed %d: %v\n%v\nmake replay PROGRAM=%s", s.backend.name, seed, v, p, path)
}

// shrink returns a smaller program that fails the same check as v, and its violation.
func (s *search) shrink(t *testing.T, p *workload.Program, v workload.Violation) (*workload.Program, workload.Violation) {
	ctx, cancel := context.WithTimeout(t.Context(), *shrinkFlag)
	defer cancel()
	p = workload.Shrink(ctx, p, func(smaller *workload.Program) bool {
		found := runAndCollect(t, s.backend, smaller, logNothing).violations
		if len(found) == 0 || found[0].Check != v.Check {
			return false
		}
		v = found[0]
		return true
	})
	return p, v
}

func writeProgram(t *testing.T, path string, p *workload.Program) {
	if err := os.WriteFile(path, []byte(p.String()+"\n"), 0o666); err != nil {
		t.Error(err)
	}
}

// collectEvery is how many bytes the runs may allocate between two garbage collections.
const collectEvery = 64 << 20

var allocatedAtCollection uint64

// runAndCollect is run, after a garbage collection if one is due. Between runs, that reorders nothing.
func runAndCollect(t *testing.T, b *backend, p *workload.Program, level detail) result {
	allocated := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(allocated)
	if total := allocated[0].Value.Uint64(); total-allocatedAtCollection > collectEvery {
		allocatedAtCollection = total
		runtime.GC()
	}
	return run(t, b, p, level)
}

// collectInBackground turns the garbage collector on for a test that need not repeat.
func collectInBackground() (restore func()) {
	percent := debug.SetGCPercent(200)
	return func() {
		debug.SetGCPercent(percent)
		runtime.GC()
	}
}
