package spec

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

// runOnce returns the result of the Once name, whose function returns value.
func runOnce(t *testing.T, c *pawl.Client, name, value string) string {
	t.Helper()
	got, err := pawl.Once(t.Context(), c, name, time.Hour, func(context.Context) (string, error) { return value, nil })
	if err != nil {
		t.Fatal(err)
	}
	return got
}

func inspectResult(t *testing.T, c *pawl.Client, name string) pawl.Result {
	t.Helper()
	info, err := c.Inspect(t.Context(), name)
	if err != nil || info.Result == nil || info.Kind != "once" || len(info.Holders) != 0 {
		t.Fatalf("Inspect of a stored result: %+v, %v", info, err)
	}
	return *info.Result
}

func TestInspectedResultIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := pawl.New(memlock.New())
		defer c.Close()
		runOnce(t, c, "charge", "first")
		time.Sleep(time.Minute)
		r := inspectResult(t, c, "charge")
		if string(r.Value) != `"first"` || r.Remaining != 59*time.Minute {
			t.Errorf("the result is %s for another %v", r.Value, r.Remaining)
		}
		if err := c.Steal(t.Context(), "charge", pawl.Holder{ID: r.ID}); !errors.Is(err, pawl.ErrNotHeld) {
			t.Errorf("VIOLATION: Steal of a result: %v", err)
		}

		if err := c.DeleteResult(t.Context(), "charge", r.ID, nil); err != nil {
			t.Fatal(err)
		}
		if info, err := c.Inspect(t.Context(), "charge"); err != nil || info.Result != nil || info.Kind != "" {
			t.Errorf("Inspect after DeleteResult: %+v, %v", info, err)
		}
		runOnce(t, c, "charge", "second")
		if err := c.DeleteResult(t.Context(), "charge", r.ID, nil); !errors.Is(err, pawl.ErrNotHeld) {
			t.Errorf("DeleteResult of a result that is gone: %v", err)
		}
		if got := runOnce(t, c, "charge", "third"); got != "second" {
			t.Errorf("VIOLATION: the result is %q, want that of the second run", got)
		}
	})
}

func TestDeleteResultRefusesTheRecordsOfASchedule(t *testing.T) {
	c := pawl.New(memlock.New())
	defer c.Close()
	tick := &pawl.DeleteOptions{Tick: true}
	for _, x := range []struct {
		name string
		opts *pawl.DeleteOptions
		want error
	}{
		{"report@zone", tick, pawl.ErrInvalid},
		{"@job:report", tick, pawl.ErrInvalid},
		{"@job:report@2026-01-02T03:04:05Z", tick, pawl.ErrInvalid},
		{"a@b@2026-01-02T03:04:05.5Z", nil, pawl.ErrInvalid},
		{"report@2026-01-02T03:04:05Z", &pawl.DeleteOptions{}, pawl.ErrInvalid},
		{"report@2026-01-02T03:04:05Z", tick, nil},
		{"mail:ann@example.com", nil, nil},
	} {
		runOnce(t, c, x.name, "first")
		if err := c.DeleteResult(t.Context(), x.name, inspectResult(t, c, x.name).ID, x.opts); !errors.Is(err, x.want) {
			t.Errorf("%s with %+v: %v, want %v", x.name, x.opts, err, x.want)
		}
		if deleted := runOnce(t, c, x.name, "second") == "second"; deleted != (x.want == nil) {
			t.Errorf("VIOLATION: %s with %+v: deleted is %v", x.name, x.opts, deleted)
		}
	}
}

func TestDeleteResultOnABackendWithoutResults(t *testing.T) {
	c := pawl.New(testkit.Faulty{Store: memlock.New()})
	defer c.Close()
	if err := c.DeleteResult(t.Context(), "a", "id", nil); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("got %v", err)
	}
}

func TestPollingForHoldersReadsNoResult(t *testing.T) {
	d := memlock.New()
	c := pawl.New(d)
	defer c.Close()
	if _, err := c.Election("leader").Leader(t.Context()); err != nil {
		t.Fatal(err)
	}
	l, err := c.Mutex("held").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Unlock()
	if _, err := c.Inspect(t.Context(), "held"); err != nil {
		t.Fatal(err)
	}
	if n := d.Calls("Result"); n != 0 {
		t.Errorf("%d reads of a result", n)
	}
}

func TestResultWithAnUnexportedFieldWarnsOnce(t *testing.T) {
	var log strings.Builder
	c := pawl.New(memlock.New()).With(pawl.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	field := "cents" + rand.Text() // a new type in each run of the test
	result := reflect.Zero(reflect.StructOf([]reflect.StructField{{Name: field, PkgPath: "shop", Type: reflect.TypeFor[int]()}}))
	runs := 0
	for _, key := range []string{"a", "b", "a"} {
		_, err := pawl.Once(t.Context(), c, key, time.Hour, func(context.Context) (any, error) {
			runs++
			return result.Interface(), nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	c.Close()
	if runs != 2 {
		t.Errorf("VIOLATION: %d runs for two keys", runs)
	}
	if got := log.String(); strings.Count(got, "level=WARN") != 1 || !strings.Contains(got, field) {
		t.Errorf("want one warning about %s, got:\n%s", field, got)
	}
}

func TestCheckOfAResultSendsNoRequest(t *testing.T) {
	requests := func(result any) (n int) {
		d := memlock.New()
		c := pawl.New(d)
		defer c.Close()
		pawl.Once(t.Context(), c, "k", time.Hour, func(context.Context) (any, error) { return result, nil })
		return d.Calls("Try") + d.Calls("Release") + d.Calls("Result") + d.Calls("PutResult")
	}
	for _, result := range []any{"kept", errors.New("lost")} {
		if n := requests(result); n != 2 {
			t.Errorf("%d requests for a %T, want the acquisition and the release", n, result)
		}
	}
}
