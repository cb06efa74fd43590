package main

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// runFleet runs a scenario in fake time, over a lock whose every call returns lockErr and costs three commands.
func runFleet(t *testing.T, s fleetScenario, lockErr error) (found figures, err error) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		lock := func(context.Context, string) (bench.Unlocker, error) {
			nothing := unlock(func(context.Context) error { return nil })
			if calls.Add(1) <= int64(s.clients) { // Each client begins with one cycle.
				return nothing, nil
			}
			return nothing, lockErr
		}
		open := func(context.Context, string, bench.Case) (*bench.Session, error) {
			return &bench.Session{Lock: lock, Close: func() error { return nil }}, nil
		}
		found, err = s.run(t.Context(), open, "", func(context.Context) (figures, error) {
			return figures{fleetCommands: 3 * float64(calls.Load()), fleetSessions: float64(s.clients)}, nil
		}, 1)
	})
	return found, err
}

func TestFleetCountsPerCall(t *testing.T) {
	orders := fleetScenario{clients: 7, callers: 1, pauses: true, names: newNames} // a call every 5 + 2 ms
	found, err := runFleet(t, orders, nil)
	if err != nil || found[fleetCommands] != 3 || found[fleetLeases] < 950 || found[fleetLeases] > 1050 {
		t.Errorf("got %v, %v; want 3 commands and about 1,000 leases a second", found, err)
	}
	if found[fleetFirst] < 950 || found[fleetFirst] > 1050 || found[fleetSessions] != 7 {
		t.Errorf("got %v; want as many leases in the first seconds, and 7 connections", found)
	}
	storm := fleetScenario{clients: 2, callers: 2, tries: true, pauses: true, names: oneName}
	found, err = runFleet(t, storm, pawl.ErrHeld)
	if err != nil || found[fleetCommands] != 3 || found[fleetLeases] != 0 {
		t.Errorf("only refusals: got %v, %v; want 3 commands and no lease", found, err)
	}
}

func TestFleetFailsOnErrorsAndTwoHolders(t *testing.T) {
	storm := fleetScenario{clients: 2, callers: 2, tries: true, pauses: true, names: oneName}
	if _, err := runFleet(t, storm, pawl.ErrUnavailable); !errors.Is(err, pawl.ErrUnavailable) {
		t.Errorf("a broken backend: %v", err)
	}
	if _, err := runFleet(t, storm, nil); !errors.Is(err, errFleetOverlap) {
		t.Errorf("a lock without exclusion: %v", err)
	}
}

func TestFleetClientsTryOnce(t *testing.T) {
	t.Parallel()
	for kind := range fleetClients {
		t.Run(kind, func(t *testing.T) { testFleetClientsTryOnce(t, kind) })
	}
}

func testFleetClientsTryOnce(t *testing.T, kind string) {
	s := &testkit.Standalone{}
	defer s.Close()
	started, err := launch(s, []string{kind}, setup{}, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	pair := fleetScenario{clients: 2, callers: 1, tries: true}
	for _, client := range fleetClients[kind] {
		sessions, err := pair.connect(ctx, openers[client], started[0].urlFor(client))
		for _, session := range sessions {
			defer session.Close()
		}
		if err != nil {
			t.Fatalf("%s: %v", client, err)
		}
		l, err := sessions[0].Lock(ctx, client)
		if err != nil {
			t.Fatalf("%s: %v", client, err)
		}
		if _, err := sessions[1].Lock(ctx, client); !errors.Is(err, pawl.ErrHeld) || ctx.Err() != nil {
			t.Errorf("%s%s: got %v, want ErrHeld at once", testkit.ViolationIf(err == nil), client, err)
		}
		if err := l.Unlock(); err != nil {
			t.Errorf("%s: %v", client, err)
		}
	}
}

func TestPooledClientIsBehindPgBouncer(t *testing.T) {
	t.Parallel()
	s := &testkit.Standalone{}
	defer s.Close()
	b := mustLaunch(t, s, "postgres")[0]
	version, err := b.startPooler(t.Context(), s)
	if err != nil || !strings.HasPrefix(version, "1.") {
		t.Fatalf("the version is %q: %v", version, err)
	}
	if b.urlFor(pawlPooled) == b.urlFor(pawlPgx) {
		t.Error("both clients connect to the same address")
	}
	sessions, err := poolerScenario.connect(t.Context(), openers[pawlPooled], b.urlFor(pawlPooled))
	for _, session := range sessions {
		session.Close()
	}
	if err != nil {
		t.Error(err)
	}
}

func TestFleetTargetsNeedTheirFigure(t *testing.T) {
	target := fleetTarget{statements: 4.5}
	for want, found := range map[string]figures{
		"":             {fleetCommands: 4.5},
		"ABOVE":        {fleetCommands: 4.6},
		"NOT MEASURED": {fleetLeases: 0},
	} {
		if got := target.judge(found); got != want {
			t.Errorf("%v is judged %q, want %q", found, got, want)
		}
	}
}

func TestFleetSectionIsPartOfThePage(t *testing.T) {
	r := &report{fleet: fleetGroups([]string{"redis", "etcd"}, []string{pawlGoRedis, "redsync"}, []string{"queue"})}
	r.fleet[0].found = []figures{{fleetLeases: 300, fleetCommands: 44}, {fleetLeases: 400, fleetCommands: 50}}
	page, err := r.render(wholePage)
	if err != nil {
		t.Fatal(err)
	}
	section, err := r.render(fleetPart)
	if want := "| queue, 50 × 1 | pawl/go-redis | 300 | – | – | – | **44.0** |"; err != nil || !strings.Contains(section, want) {
		t.Errorf("%v; no row %q in:\n%s", err, want, section)
	}
	before, _, after, err := fleetPart.split(page)
	if err != nil || before+section+after != page {
		t.Errorf("replacing the section with itself changes the page: %v", err)
	}
}
