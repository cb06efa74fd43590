package sim

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pawl-lock/pawl/internal/tests/workload"
)

var (
	programFlag = flag.String("program", "", "the file that TestReplay runs")
	seedFlag    = flag.Uint64("seed", 0, "the seed of TestReplay (default: that of the program)")
	logFlag     = flag.Int("log", int(logMessages), "1 prints calls, 2 also messages, 3 also the keys of Redis")
)

// uuid matches a client's ID, of which the log shows only the beginning.
var uuid = regexp.MustCompile(`([0-9a-f]{4})[0-9a-f]{4}-[0-9a-f-]{27}`)

func TestReplay(t *testing.T) {
	if *programFlag == "" {
		t.Skip("it needs the flag -program: use make replay")
	}
	b, p, err := readProgram(*programFlag)
	if err != nil {
		t.Fatal(err)
	}
	p.Seed = cmp.Or(*seedFlag, p.Seed)
	r := runAndCollect(t, b, p, detail(*logFlag))
	fmt.Println(uuid.ReplaceAllString(strings.Join(r.log, "\n"), "$1"))
	for _, v := range r.violations {
		t.Errorf("VIOLATION: %v", v)
	}
}

// readProgram returns a saved program and its backend.
func readProgram(path string) (*backend, *workload.Program, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	p, err := workload.Parse(text)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	b, err := backendNamed(p.Backend)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range p.Faults {
		if !slices.ContainsFunc(b.target().Faults, func(k workload.FaultKind) bool { return k.Name == f.Do }) {
			return nil, nil, fmt.Errorf("the backend %s has no fault %q", b.name, f.Do)
		}
	}
	return b, p, nil
}

// A replay is of use only if a program runs the same way each time, whether or not it is logged.
func TestSeedsRepeat(t *testing.T) {
	if !repeatable {
		t.Skip("it needs the overlay: use make test-sim")
	}
	seeds := uint64(15)
	if testing.Short() {
		seeds /= shortDivisor
	}
	for _, b := range chosenBackends(t) {
		target := b.target()
		for seed := range seeds {
			p := workload.Generate(target, seed)
			silent := runAndCollect(t, b, p, logNothing)
			first := runAndCollect(t, b, p, logMessages)
			second := runAndCollect(t, b, p, logMessages)
			if silent.requests != first.requests {
				t.Errorf("%s, seed %d: %d requests without a log, and %d with one", b.name, seed, silent.requests,
					first.requests)
			}
			if len(first.log) != len(second.log) {
				t.Errorf("%s, seed %d: two runs log %d and %d lines", b.name, seed, len(first.log), len(second.log))
			}
			for i := range min(len(first.log), len(second.log)) {
				if first.log[i] != second.log[i] {
					t.Errorf("%s, seed %d: two runs differ at\n%s\n%s", b.name, seed, first.log[i], second.log[i])
					break
				}
			}
		}
	}
}

// A burst of callers makes more goroutines runnable than the run queue of a processor holds.
func TestManyGoroutinesRepeat(t *testing.T) {
	if !repeatable {
		t.Skip("it needs the overlay: use make test-sim")
	}
	schedule := func() (order []int) {
		stop := seedRuntime(1)
		defer stop()
		synctest.Test(t, func(*testing.T) {
			for i := range 1000 {
				go func() { order = append(order, i) }() // the overlay allows no preemption
			}
			synctest.Wait()
		})
		return order
	}
	first := schedule()
	for range 5 {
		if !slices.Equal(first, schedule()) {
			t.Fatal("goroutines ran in different orders with the same seed")
		}
	}
}
