package input

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// Without a quorum every call ends with ctx, and says what is wrong.
func TestCallsWithoutAQuorumEndWithTheirContext(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Members: 3})
	d := suite.Open(t, c.URL, nil)
	p, r := enter(t, d, "quorum")
	if _, err := p.Try(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	c.Members[1].Kill()
	c.Members[2].Kill()
	bounded := func(what string, f func(context.Context) error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		begun := time.Now()
		err := f(ctx)
		if took := time.Since(begun); took > testTimeout/2 {
			t.Errorf("%s took %v", what, took)
		}
		says(t, err)
	}
	fresh, _ := enter(t, d, "another")
	bounded("Try", func(ctx context.Context) error { _, err := fresh.Try(ctx, 1); return err })
	bounded("Renew", func(ctx context.Context) error { return d.Renew(ctx, []driver.Hold{r.Hold})[0] })
	bounded("Release", func(ctx context.Context) error { return d.Release(ctx, r.Hold, driver.End{}) })
	bounded("Inspect", func(ctx context.Context) error { _, err := d.Inspect(ctx, "quorum"); return err })
	bounded("Open", func(ctx context.Context) error { _, err := etcdlock.Open(ctx, c.URL, nil); return err })
	begun := time.Now()
	d.Close()
	if took := time.Since(begun); took > testTimeout/2 {
		t.Errorf("Close took %v", took)
	}
}

// With the NOSPACE alarm nothing new can be acquired, what is held is kept and can be released, and afterwards all is
// well.
func TestFullClusterKeepsHoldsAndGrantsNone(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{Args: []string{"--quota-backend-bytes=4194304"}})
	raw := c.Client()
	d := suite.Open(t, c.URL, nil)
	p, r := enter(t, d, "held")
	g, err := p.Try(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	r.Hold.Token = g.Token
	// The TTL of this hold is shorter than its minimum hold.
	const ttl = 4 * time.Second
	locks := pawl.New(suite.Open(t, c.URL, nil))
	defer locks.Close()
	job, err := locks.With(pawl.Options{TTL: ttl, MinHold: time.Hour}).Mutex("job").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	full := false
	for i := 0; i < 100 && !full; i++ {
		_, err := raw.Put(t.Context(), fmt.Sprint("fill/", i), strings.Repeat("x", 500_000))
		full = err != nil
	}
	if !full {
		t.Fatal("the cluster does not get full")
	}
	q, _ := enter(t, d, "new")
	_, err = q.Try(t.Context(), 1)
	says(t, err, "NOSPACE")
	if !errors.Is(err, driver.ErrNotDone) {
		t.Errorf("%v is not certain", err)
	}
	if err := d.Renew(t.Context(), []driver.Hold{r.Hold})[0]; err != nil {
		t.Errorf("Renew: %v", err)
	}
	if err := d.Release(t.Context(), r.Hold, driver.End{}); err != nil {
		t.Errorf("Release: %v", err)
	}
	unlocked := time.Now()
	if err := job.Unlock(); !errors.Is(err, pawl.ErrUnknown) {
		t.Errorf("Unlock with a minimum hold: got %v, want ErrUnknown", err)
	}
	time.Sleep(time.Until(unlocked.Add(ttl + time.Second)))
	if _, err := raw.Delete(t.Context(), "fill/", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	rev, err := raw.Get(t.Context(), "x")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := raw.Compact(t.Context(), rev.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	if _, err := raw.Defragment(t.Context(), c.Members[0].Addr); err != nil {
		t.Fatal(err)
	}
	if _, err := raw.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}); err != nil {
		t.Fatal(err)
	}
	if _, err := q.Try(t.Context(), 1); err != nil {
		t.Errorf("after the alarm: %v", err)
	}
	again, _ := enter(t, d, "job")
	if _, err := again.Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("%sduring the minimum hold: got %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
	}
}

// Endpoints of two clusters are noticed.
func TestEndpointsOfTwoClustersAreRefused(t *testing.T) {
	t.Parallel()
	a, b := etcdtest.Start(t, etcdtest.Options{}), etcdtest.Start(t, etcdtest.Options{})
	cli, err := clientv3.New(clientv3.Config{Endpoints: []string{a.Members[0].Addr, b.Members[0].Addr},
		Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer cli.Close()
	d := etcdlock.New(cli, nil)
	defer d.Close()
	for end := time.Now().Add(testTimeout); ; {
		_, err := d.Inspect(t.Context(), "x")
		if err != nil {
			says(t, err, "different clusters")
			return
		}
		if time.Now().After(end) {
			t.Fatal("two clusters are taken for one")
		}
	}
}

// A cluster that was recreated behind the same address is not one where a lock could be found lost or free: its
// responses are refused, the waiter does not acquire the lock, and the holder is notified when its trust is over.
func TestRecreatedClusterIsRefused(t *testing.T) {
	t.Parallel()
	a, b := etcdtest.Start(t, etcdtest.Options{}), etcdtest.Start(t, etcdtest.Options{})
	s := testkit.StartProxy(t, a.Members[0].Addr)
	d := suite.Open(t, "etcd://"+s.Addr, nil)
	locks := pawl.New(d).With(pawl.Options{TTL: 5 * time.Second})
	defer locks.Close()
	l, err := locks.Mutex("held").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	s.Redirect(b.Members[0].Addr)
	for end := time.Now().Add(testTimeout); ; time.Sleep(50 * time.Millisecond) {
		p, _ := enter(t, d, "new")
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		_, err := p.Try(ctx, 1)
		cancel()
		if err == nil {
			t.Fatal("VIOLATION: a lock was granted by another cluster")
		}
		if strings.Contains(err.Error(), "different clusters") {
			says(t, err, "different clusters", "recreated")
			break
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
	r, err := d.Inspect(t.Context(), "held")
	if err == nil {
		t.Errorf("VIOLATION: the other cluster's response is believed: %+v", r)
	}
	if err := l.Err(); err != nil {
		t.Errorf("long before the deadline: %v", err)
	}
	select {
	case <-l.Done():
		lost, ok := errors.AsType[*pawl.LostError](l.Err())
		if !ok || lost.Reason != pawl.Expired {
			t.Errorf("the lease ended with %v", l.Err())
		}
	case <-time.After(testTimeout):
		t.Fatal("the holder was not notified")
	}
	l.Unlock()
	s.Redirect(a.Members[0].Addr)
	testkit.Retry(t, testTimeout, "acquire after the first cluster is back", func() error {
		l, err := locks.Mutex("new").TryLock(t.Context())
		if err == nil {
			l.Unlock()
		}
		return err
	})
}
