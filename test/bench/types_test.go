package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// inMemory returns a startFunc that needs no server. All clients of a load are the one that open returns.
func inMemory(open func(typeLoad, *pawl.Client) *typeClient) startFunc {
	apply := func(ctx context.Context, l typeLoad) ([]typeCall, error) {
		locks := pawl.New(memlock.New())
		defer locks.Close()

		client := open(l, locks)
		client.close = func() error { return nil }
		return l.apply(ctx, func() (*typeClient, error) { return client, nil })
	}
	return func(*testkit.Standalone, typeColumn) (applyFunc, error) { return apply, nil }
}

// withExtraPermit is a broken semaphore.
func withExtraPermit(l typeLoad, locks *pawl.Client) *typeClient {
	l.permits++
	return l.overPawl(locks)
}

// replacingMode returns a broken lock, which serves the calls of one mode with a lock of another name and mode.
func replacingMode(requested, granted lockMode) func(typeLoad, *pawl.Client) *typeClient {
	return func(l typeLoad, locks *pawl.Client) *typeClient {
		correct := l.overPawl(locks)
		return &typeClient{do: func(ctx context.Context, name string, mode lockMode, work func()) error {
			if mode == requested {
				return correct.do(ctx, "another", granted, work)
			}
			return correct.do(ctx, name, mode, work)
		}}
	}
}

func TestLockInMemoryServesEveryTypeLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTypeSurvey(&options{backends: "etcd"}, func(string) {})
		if err := s.measure(t.Context(), inMemory(typeLoad.overPawl)); err != nil {
			t.Fatal(err)
		}

		for _, l := range typeLoads {
			for _, mode := range l.modes() {
				got := l.tally(s.results[typeCell{s.columns[0], l}].calls, mode)
				if got.calls == 0 || got.served != got.calls {
					t.Errorf("%s, %s: %v", l.name, mode, got)
				}
			}
		}
	})
}

func TestTypeLoadsArriveAtTheirRateAndRepeat(t *testing.T) {
	for _, l := range typeLoads {
		arrivals := l.arrivals()
		if !slices.Equal(arrivals, l.arrivals()) {
			t.Errorf("%s: the arrivals differ between two runs", l.name)
		}

		want := l.rate*l.length.Seconds() + float64(l.crowd)
		if got := float64(len(arrivals)); got < 0.9*want || got > 1.1*want {
			t.Errorf("%s: %g calls, want about %g", l.name, got, want)
		}
	}
}

func TestBrokenLockOfPawlEndsTheSurvey(t *testing.T) {
	for load, broken := range map[string]startFunc{
		"permits-busy": inMemory(withExtraPermit),
		"writers":      inMemory(replacingMode(modeWrite, modeFair)), // Writers exclude only each other.
		"fair":         inMemory(replacingMode(modeFair, modeRead)),
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newTypeSurvey(&options{backends: "etcd", cases: load}, func(string) {})
			if err := s.measure(t.Context(), broken); !errors.Is(err, errTooManyHolders) {
				t.Errorf("%s: the check missed a broken lock: %v", load, err)
			}
		})
	}
}

func TestFailingPeerLosesOnlyItsCell(t *testing.T) {
	hang := func(ctx context.Context, _ typeLoad) ([]typeCall, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	starts := []startFunc{
		func(*testkit.Standalone, typeColumn) (applyFunc, error) { return nil, errors.New("no JVM") },
		func(*testkit.Standalone, typeColumn) (applyFunc, error) { return hang, nil },
		inMemory(withExtraPermit),
		inMemory(typeLoad.overPawl),
	}
	next := func(processes *testkit.Standalone, c typeColumn) (applyFunc, error) {
		start := starts[0]
		starts = starts[1:]
		return start(processes, c)
	}

	synctest.Test(t, func(t *testing.T) {
		var printed []string
		o := &options{clients: redisson, cases: "permits-free,permits-try,permits-busy,fair-100"}
		s := newTypeSurvey(o, func(line string) { printed = append(printed, line) })
		if err := s.measure(t.Context(), next); err != nil {
			t.Fatal(err)
		}

		for i, want := range []string{"failed", "failed", "too many holders", "all in 200 ms"} {
			l := s.loads[i]
			if got := s.cellText(s.columns[0], l, l.mode); got != want {
				t.Errorf("%s: got %q, want %q", l.name, got, want)
			}
		}
		if len(printed) != len(s.loads) {
			t.Errorf("printed %d lines for %d cells", len(printed), len(s.loads))
		}
	})
}

func TestTypesTableShowsLosses(t *testing.T) {
	fast := typeCall{mode: modePermit, acquired: 3 * time.Millisecond, finished: time.Second}
	slow := typeCall{mode: modePermit, acquired: 1500 * time.Millisecond, finished: 2 * time.Second}
	late := typeCall{mode: modePermit, acquired: 3 * time.Second, finished: 4 * time.Second}
	refused := typeCall{mode: modePermit}
	broken := typeCall{mode: modePermit, failure: "EOF"}

	s := newTypeSurvey(&options{cases: "permits-free"}, nil)
	almostAll := append(slices.Repeat([]typeCall{fast}, 999), refused)
	for i, calls := range [][]typeCall{{fast, late}, {slow, slow}, almostAll, {refused}, {broken}, {fast}, {slow}} {
		s.results[typeCell{s.columns[i], s.loads[0]}] = typeResult{calls: calls}
	}

	want := "| 50 %, 3 ms | **all, 1.5 s** | 99 %, 3 ms | none | failed | **all, 3 ms** | all, 1.5 s |\n"
	if got := s.table(); !strings.HasSuffix(got, want) {
		t.Errorf("no %q in:\n%s", want, got)
	}
}

func TestTypesSectionKeepsItsConclusionsAndTheOtherSections(t *testing.T) {
	published, err := os.ReadFile("../../docs/reference/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	before, old, after, err := typesPart.split(string(published))
	if err != nil {
		t.Fatal(err)
	}
	conclusions := old[strings.LastIndex(old, "|\n")+1:]

	section := typesPart
	section.measure = func(*report, context.Context, *options, *bench.Plan) error { return nil }
	path := filepath.Join(t.TempDir(), "page.md")
	if err := savePage(path, string(published)); err != nil {
		t.Fatal(err)
	}
	if _, err := new(options).write(t.Context(), section, path, nil); err != nil {
		t.Fatal(err)
	}

	written, _ := os.ReadFile(path)
	gotBefore, got, gotAfter, err := typesPart.split(string(written))
	if err != nil || gotBefore != before || gotAfter != after || strings.Count(got, "## ") != 1 {
		t.Errorf("got %v and:\n%s", err, written)
	}
	if !strings.HasSuffix(got, conclusions) {
		t.Errorf("page.md.tmpl lacks the page's text below the table:\n%s", conclusions)
	}
}

// TestEveryColumnServesItsModes makes a few calls on real servers. They are a crowd, which has the longer deadline.
func TestEveryColumnServesItsModes(t *testing.T) {
	java, err := buildJava()
	if err != nil {
		t.Fatal(err)
	}
	defer java.Remove()

	s := newTypeSurvey(&options{}, func(line string) { t.Log(line) })
	s.java = java
	s.loads = []typeLoad{
		{mode: modePermit, clients: 2, work: 20 * time.Millisecond, crowd: 4, permits: 2},
		{mode: modeTryPermit, clients: 1, work: 20 * time.Millisecond, crowd: 1, permits: 2},
		{mode: modeRead, clients: 2, work: 20 * time.Millisecond, crowd: 4},
		{mode: modeWrite, clients: 2, work: 20 * time.Millisecond, crowd: 4},
		{mode: modeFair, clients: 2, work: 20 * time.Millisecond, crowd: 4},
	}
	if err := s.measure(t.Context(), s.start); err != nil {
		t.Fatal(err)
	}

	for cell, result := range s.results {
		got := cell.load.tally(result.calls, cell.load.mode)
		if result.err != nil || got.served != cell.load.crowd {
			t.Errorf("%s, %s: %v: %v", cell.column.title, cell.load.mode, got, result.err)
		}
	}
}
