package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/cmd/pawl/internal/bench"
)

type noLease struct{}

func (noLease) Unlock() error { return nil }

var (
	grantsAll  = &bench.Session{Lock: func(context.Context, string) (bench.Unlocker, error) { return noLease{}, nil }}
	grantsNone = &bench.Session{Lock: func(ctx context.Context, _ string) (bench.Unlocker, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
)

func TestDistantProcessThatIsNotServedHasTheLongestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		found, err := new(distantRun).measure(t.Context(), grantsAll, grantsNone)
		if err != nil || found[distantLongest] != 3000 || found[fleetLeases] != 500 {
			t.Errorf("got %v, %v", found, err)
		}
	})
}

func TestDistantProcessBesideAHolderEndsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, err := new(distantRun).measure(t.Context(), grantsAll, grantsAll); !errors.Is(err, errTwoHolders) {
			t.Errorf("got %v", err)
		}
	})
}

func TestDistantSectionRanksEachColumn(t *testing.T) {
	r := &report{distant: []distantGroup{{&backend{kind: "postgres", title: "PostgreSQL"}, 20 * time.Millisecond,
		map[string]figures{
			"pawl":             {distantMedian: 150, distantLongest: 250, fleetLeases: 400},
			"pg_advisory_lock": {distantMedian: 22, distantLongest: 24, fleetLeases: 300},
		}}}}
	section, err := r.render(distantPart)
	want := "| PostgreSQL, 20 ms | pawl | 150 ms | 250 ms | **400** |\n|  | pg_advisory_lock | **22 ms** | **24 ms** | 300 |\n"
	if err != nil || !strings.Contains(section, want) {
		t.Errorf("%v; no rows\n%sin:\n%s", err, want, section)
	}
}
