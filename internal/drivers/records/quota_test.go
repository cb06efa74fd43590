package records_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/records"
	"github.com/pawl-lock/pawl/internal/task"
)

const quota = 5

// quotaServer denies the creation of a record beyond the quota.
type quotaServer struct {
	*server
	denial   error
	listTime time.Duration
	lists    atomic.Int64
}

// fullServer returns a server whose quota is full of records that were used just now.
func fullServer(t *testing.T, m *memory) *quotaServer {
	c, _ := open(t, ahead(m, 0), records.Options{Retention: -1})
	for i := range quota {
		check(t, c.Mutex(fmt.Sprint("order-", i)).Do(t.Context(), noWork))
	}
	s := &quotaServer{denial: records.ErrQuota, listTime: 500 * time.Millisecond}
	s.server = &server{memory: m, intercept: func(ctx context.Context, verb string, send func() error) error {
		if verb == "list" {
			s.lists.Add(1)
			if !task.Sleep(ctx, s.listTime) {
				return ctx.Err()
			}
		}
		return send()
	}}
	return s
}

func (s *quotaServer) Put(ctx context.Context, key string, old records.Object, data []byte,
	summary *records.Summary) (records.Object, error) {
	if old.Version == "" && len(s.keys()) >= quota {
		return records.Object{}, s.denial
	}
	return s.server.Put(ctx, key, old, data, summary)
}

func wantDenied(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, pawl.ErrDenied) {
		t.Fatalf("got %v, want ErrDenied", err)
	}
}

// A service that ends with log.Fatal calls no Close, so the records must be gone when it gets the error.
func TestFullQuotaIsClearedBeforeItIsReported(t *testing.T) {
	for name, call := range map[string]func(context.Context, *pawl.Client) error{
		"Lock":    func(ctx context.Context, c *pawl.Client) error { return c.Mutex("x").Do(ctx, noWork) },
		"TryLock": func(ctx context.Context, c *pawl.Client) error { return c.Mutex("x").TryDo(ctx, noWork) },
		"Run":     func(ctx context.Context, c *pawl.Client) error { return c.Schedule("x", time.Hour).Run(ctx, noWork) },
	} {
		scenario(t, name, func(t *testing.T, m *memory) {
			s := fullServer(t, m)
			time.Sleep(time.Hour)
			c, _ := open(t, s, records.Options{})
			wantDenied(t, call(t.Context(), c))
			if left := m.keys(); len(left) > 0 {
				t.Errorf("the quota still has %v", left)
			}
		})
	}
}

func TestFullQuotaIsClearedByAProcessThatKeepsTrying(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		s := fullServer(t, m)
		c, _ := open(t, s, records.Options{})
		began := time.Now()
		for c.Mutex("x").Do(t.Context(), noWork) != nil {
			if time.Since(began) > records.DefaultRetention+2*time.Minute {
				t.Fatalf("the quota still has %v", m.keys())
			}
			time.Sleep(time.Second)
		}
		took := time.Since(began)
		if took < records.DefaultRetention {
			t.Errorf("VIOLATION: a record was deleted after %v", took)
		}
		if n := s.lists.Load(); n > int64(took/time.Minute)+2 { // The last create may start the early sweep.
			t.Errorf("%d listings in %v, want one a minute", n, took)
		}
	})
}

func TestSlowSweepDoesNotHideAFullQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		s := fullServer(t, m)
		s.listTime = time.Hour
		c, _ := open(t, s, records.Options{})
		for wait, want := range map[time.Duration]time.Duration{time.Second: 500 * time.Millisecond, time.Hour: 2 * time.Second} {
			began := time.Now()
			wantDenied(t, c.With(pawl.Options{Wait: wait}).Mutex("x").Do(t.Context(), noWork))
			if took := time.Since(began); took > want {
				t.Errorf("a call that may wait for %v was denied after %v, want at most %v", wait, took, want)
			}
		}
	})
}

func TestDenialStartsNoSweep(t *testing.T) {
	for name, c := range map[string]struct {
		denial  error
		options records.Options
	}{
		"if cleanup is off":       {records.ErrQuota, records.Options{Retention: -1}},
		"if timestamps are off":   {records.ErrQuota, records.Options{Skew: -1}},
		"for a missing privilege": {driver.ErrDenied, records.Options{}},
	} {
		scenario(t, name, func(t *testing.T, m *memory) {
			s := fullServer(t, m)
			s.denial = c.denial
			time.Sleep(time.Hour)
			client, _ := open(t, s, c.options)
			wantDenied(t, client.Mutex("x").Do(t.Context(), noWork))
			time.Sleep(time.Hour)
			if n := s.lists.Load(); n > 0 {
				t.Errorf("%d listings", n)
			}
		})
	}
}
