package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/memlock"
)

// openFake returns an opener of clients that exclude nobody. Each call takes a millisecond, and then runs call.
func openFake(call func(name string) error) freeOpener {
	return func(context.Context, int) (*freeClient, error) {
		do := func(ctx context.Context, name string, f func(context.Context) error) error {
			time.Sleep(time.Millisecond)
			return errors.Join(call(name), f(ctx))
		}
		return &freeClient{do: do, close: func() error { return nil }}, nil
	}
}

func TestFreeTurnsUseTheirKindOfNames(t *testing.T) {
	// Two turns of four callers make 2 × 4 × (150 + 850) calls.
	for names, want := range map[string]int{namesNew: 8000, namesOwn: 8, namesReused: reusedCount, namesMixed: 4000 + reusedCount} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			used := map[string]bool{}
			open := openFake(func(name string) error {
				mu.Lock()
				defer mu.Unlock()
				used[name] = true
				return nil
			})
			for range 2 {
				rate, err := freeCase{names: names, callers: 4}.measure(t.Context(), open, 850*time.Millisecond)
				if err != nil || rate != 4000 {
					t.Errorf("%s: got %v calls a second, want 4000: %v", names, rate, err)
				}
			}
			if len(used) != want {
				t.Errorf("%s: got %d names, want %d", names, len(used), want)
			}
		})
	}
}

func TestFreeTurnFailsWithOneError(t *testing.T) {
	errBroken := errors.New("broken")
	for _, failing := range []string{":1", ":700"} { // in the warm-up, and after it
		synctest.Test(t, func(t *testing.T) {
			open := openFake(func(name string) error {
				if strings.HasSuffix(name, failing) {
					return errBroken
				}
				return nil
			})
			if _, err := (freeCase{names: namesNew, callers: 2}).measure(t.Context(), open, time.Second); !errors.Is(err, errBroken) {
				t.Errorf("call %s has failed, and the turn returned %v", failing, err)
			}
		})
	}
}

func TestFreeClientThatExcludesNobodyFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if err := checkExclusion(t.Context(), openFake(func(string) error { return nil })); !errors.Is(err, errTwoHolders) {
			t.Errorf("got %v, want two holders", err)
		}
	})
}

// slowReleases is a driver whose releases take 100 ms, and then return err.
type slowReleases struct {
	driver.Driver
	err error
}

func (d slowReleases) Release(ctx context.Context, h driver.Hold, e driver.End) error {
	time.Sleep(100 * time.Millisecond)
	return errors.Join(d.Driver.Release(ctx, h, e), d.err)
}

func TestFreeTurnWithAsyncUnlockIncludesTheReleases(t *testing.T) {
	for _, failure := range []error{nil, driver.ErrNotHeld} {
		synctest.Test(t, func(t *testing.T) {
			open := func(context.Context, int) (*freeClient, error) {
				c := freeAsyncPawl(slowReleases{memlock.New(), failure})
				do := c.do
				c.do = func(ctx context.Context, name string, f func(context.Context) error) error {
					time.Sleep(10 * time.Millisecond)
					return do(ctx, name, f)
				}
				return c, nil
			}
			rate, err := freeCase{names: namesNew, callers: 1}.measure(t.Context(), open, 400*time.Millisecond)
			if failure == nil && (rate != 80 || err != nil) || failure != nil && !errors.Is(err, pawl.ErrLost) {
				t.Errorf("releases return %v: got %v calls a second, want 40 in 0.5 s: %v", failure, rate, err)
			}
		})
	}
}

func TestFreeRatiosArePairedWithTheFastestPeer(t *testing.T) {
	rates := map[string][]float64{
		"pawl":             {3000, 900, 1000},
		pawlAsync:          {9000, 9000, 9000},
		plainTable:         {1500, 1500, 1500}, // the fastest in one round only
		unflushedTable:     {1000, 2500, 2000},
		"pg_advisory_lock": {5000, 5000, 5000},
	}
	r := &report{free: []*freeGroup{{&backend{title: "PostgreSQL"}, freeClients["postgres"],
		map[freeCase]map[string][]float64{{namesNew, relayed, 16}: rates}}}}
	section, err := r.render(freePart)
	want := `| PostgreSQL | pawl | – | 1,000 = 0.50× (0.36–3.00) | – |
|  | pawl/AsyncUnlock, an option | – | 9,000 = 4.50× (3.60–9.00) | – |
|  | table | – | 1,500 = 0.75× (0.60–1.50) | – |
|  | table/unflushed | – | 2,000 | – |
|  | pg_advisory_lock | – | **5,000 = 2.50× (2.00–5.00)** | – |

`
	if err != nil || !strings.HasSuffix(section, want) {
		t.Errorf("%v; the section does not end with\n%sbut is:\n%s", err, want, section)
	}
}

func TestFreeCasesAreSelectedByWords(t *testing.T) {
	if all, err := freeCases(nil); err != nil || len(all) != 6 || all[5] != (freeCase{namesNew, relayed, 256}) {
		t.Errorf("by default: %v, %v", all, err)
	}
	got, err := freeCases(list("mixed,16,relay,own"))
	if want := []freeCase{{namesOwn, relayed, 16}, {namesMixed, relayed, 16}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, want %v: %v", got, want, err)
	}
	if _, err := freeCases(list("new,17")); err == nil {
		t.Error("an unknown case was accepted")
	}
}

func TestPageHasEachPart(t *testing.T) {
	published, err := os.ReadFile("../../docs/reference/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	rendered, err := new(report).render(wholePage)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range []part{freePart, nearPart, loadPart, typesPart, distantPart, fleetPart, troublePart, confirmedPart} {
		_, old, _, err := p.split(string(published))
		_, fresh, _, _ := p.split(rendered)
		if err != nil || !strings.HasPrefix(old, p.heading) || strings.Count(old, "\n## ") != strings.Count(fresh, "\n## ") {
			t.Errorf("the page and its template differ in the sections from %q: %v", p.heading, err)
		}
	}
}

func TestEveryFreeClientRuns(t *testing.T) {
	o := &options{backends: "redis,postgres,mariadb", cases: "relay,1",
		freeSettings: freeSettings{turn: 20 * time.Millisecond, connections: 5}}
	r := &report{rounds: 1}
	if err := r.measureFree(t.Context(), o, &bench.Plan{Progress: func(text string) { t.Log(text) }}); err != nil {
		t.Fatal(err)
	}
	for _, g := range r.free {
		for _, client := range g.clients {
			// Each call waits for the relay at least once.
			if rates := g.rates[freeCase{namesNew, relayed, 1}][client]; len(rates) != 1 || rates[0] <= 0 || rates[0] > 1000 {
				t.Errorf("%s, %s: got the rates %v", g.backend.kind, client, rates)
			}
		}
	}
}
