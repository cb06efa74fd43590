package records_test

import (
	"bytes"
	"context"
	"iter"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
)

func wantSpared(t *testing.T, d *records.Driver) {
	t.Helper()
	if must(d.Sweep(t.Context())) > 0 {
		t.Error("VIOLATION: cleanup has deleted the record")
	}
}

func TestRecordStaysForTheRetentionAfterItsLastUse(t *testing.T) {
	// The last use is an hour after each function begins.
	for name, prepare := range map[string]func(*testing.T, *records.Driver){
		"a release": func(t *testing.T, d *records.Driver) {
			h := acquire(t, d, driver.Exclusive, "a:1", day)
			time.Sleep(time.Hour)
			check(t, d.Release(t.Context(), h, driver.End{}))
		},
		"a token": func(t *testing.T, d *records.Driver) {
			h := acquire(t, d, driver.Exclusive, "a:1", day)
			check(t, d.Raise(t.Context(), h, time.Now().Add(time.Hour).UnixMicro()))
			check(t, d.Release(t.Context(), h, driver.End{}))
		},
		"a result": func(t *testing.T, d *records.Driver) { use(t, d, driver.Once, time.Hour) },
	} {
		scenario(t, name, func(t *testing.T, m *memory) {
			d := newDriver(t, ahead(m, 0))
			end := time.Now().Add(time.Hour + records.DefaultRetention)
			prepare(t, d)
			time.Sleep(time.Until(end) - time.Second)
			wantSpared(t, d)
			time.Sleep(3 * time.Second)
			if must(d.Sweep(t.Context())) != 1 {
				t.Error("the record stays after the retention")
			}
		})
	}
}

func TestSweepObservesAHoldToItsEndWhateverTheClockShows(t *testing.T) {
	for name, holdForAnHour := range map[string]func(*testing.T, *memory){
		"the longer of two": func(t *testing.T, m *memory) {
			d := newDriver(t, ahead(m, 0))
			acquire(t, d, driver.Read, "a:1", time.Hour)
			acquire(t, d, driver.Read, "a:2", time.Minute)
		},
		"a leader's minimum hold": func(t *testing.T, m *memory) { use(t, newDriver(t, ahead(m, 0)), driver.Leader, time.Hour) },
		"a minimum hold without a timestamp": func(_ *testing.T, m *memory) {
			m.set("x", []byte(`{"pawl":1,"name":"x","nonce":"n","last":7,`+
				`"holds":[{"id":"kept/a:1","token":7,"permits":1,"timer":{"nonce":"n","remaining":3600000000}}]}`))
		},
	} {
		scenario(t, name, func(t *testing.T, m *memory) {
			holdForAnHour(t, m)
			d := newDriver(t, ahead(m, day))
			wantSpared(t, d)
			time.Sleep(time.Hour)
			wantSpared(t, d)
			time.Sleep(time.Second)
			if must(d.Sweep(t.Context())) != 1 {
				t.Error("the record stays after the hold")
			}
		})
	}
}

// fullListingServer lists the record x with its content, as read from another server.
type fullListingServer struct {
	*server
	lister *server
}

func (s fullListingServer) List(ctx context.Context, _ string) iter.Seq2[records.Entry, error] {
	return func(yield func(records.Entry, error) bool) {
		o, err := s.lister.Get(ctx, "x")
		yield(records.Entry{Key: "x", Object: o}, err)
	}
}

func TestSweepSparesAResultUnderADoubtfulClock(t *testing.T) {
	for name, o := range map[string]records.Options{
		"timestamps are switched off":        {Skew: -1},
		"the skew exceeds the retention":     {Skew: day},
		"the same without automatic cleanup": {Skew: day, Retention: -1},
	} {
		scenario(t, name, func(t *testing.T, m *memory) {
			use(t, newDriver(t, ahead(m, 0)), driver.Once, time.Hour)
			_, d := open(t, fullListingServer{ahead(m, day), ahead(m, day)}, o)
			wantSpared(t, d)
		})
	}
	scenario(t, "the clock has jumped", func(t *testing.T, m *memory) {
		s := ahead(m, 0)
		d := newDriver(t, s)
		use(t, d, driver.Once, time.Hour)
		readClocks(t, d, s, day)
		wantSpared(t, d)
	})
	scenario(t, "only the listing is ahead", func(t *testing.T, m *memory) {
		d := newDriver(t, fullListingServer{ahead(m, 0), ahead(m, day)})
		use(t, d, driver.Once, time.Hour)
		wantSpared(t, d)
	})
}

func TestSweepSparesTheObjectsOfOthers(t *testing.T) {
	for name, edit := range map[string]func(*records.Object){
		"held by a foreign client": func(o *records.Object) { o.Foreign = &records.Foreign{Holder: "pod", TTL: time.Minute} },
		"shared":                   func(o *records.Object) { o.Shared = true },
		"a copy of another record": func(o *records.Object) { o.Data = bytes.Replace(o.Data, []byte(`"x"`), []byte(`"y"`), 1) },
	} {
		scenario(t, name, func(t *testing.T, m *memory) {
			use(t, newDriver(t, ahead(m, 0)), driver.Exclusive, 0)
			time.Sleep(day)
			wantSpared(t, newDriver(t, editingServer{server: ahead(m, 0), onGet: edit}))
		})
	}
}
