package etcdlock

// Most of these tests run in fake time, on a model of a cluster. Package integration/members uses real ones.

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
	"github.com/pawl-lock/pawl/internal/task"
)

// member is a model of how a member treats a copy.
type member func(context.Context) error

func responds(latency time.Duration) member {
	return func(ctx context.Context) error {
		task.Sleep(ctx, latency)
		return ctx.Err()
	}
}

var (
	healthy = responds(2 * time.Millisecond)
	hung    = responds(time.Hour)
)

func leaderless(context.Context) error {
	time.Sleep(time.Millisecond)
	return rpctypes.ErrGRPCNoLeader
}

// modelCluster gives each copy to its next member, as gRPC does.
type modelCluster struct {
	driver Driver // only its budgets are used

	mu      sync.Mutex
	members []member
	random  *rand.Rand // if set, it chooses the member, as if the application shared the client
	copies  []time.Time
}

func newModelCluster(members ...member) *modelCluster { return &modelCluster{members: members} }

// become replaces the members, and resets the count of copies.
func (m *modelCluster) become(members ...member) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.members = members
	m.copies = nil
}

func (m *modelCluster) nextMember() member {
	m.mu.Lock()
	defer m.mu.Unlock()
	turn := len(m.copies)
	m.copies = append(m.copies, time.Now())
	if m.random != nil {
		turn = m.random.Int()
	}
	return m.members[turn%len(m.members)]
}

func (m *modelCluster) send(ctx context.Context, o sendOptions) (inFlight bool, err error) {
	m.mu.Lock()
	h := m.driver.hedging(ctx, o, len(m.members))
	m.mu.Unlock()
	h.translate = translate
	_, inFlight, err = sendHedged(ctx, h, func(ctx context.Context) (any, error) { return nil, m.nextMember()(ctx) })
	return inFlight, err
}

// calls says how a test calls the cluster. Each call is two writes, like an acquisition that needs a new lease.
type calls struct {
	count             int
	interval, timeout time.Duration
}

// run makes the calls, and returns how many have failed.
func (m *modelCluster) run(ctx context.Context, c calls) int {
	var failed atomic.Int32
	var running sync.WaitGroup
	for range c.count {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, c.timeout)
			defer cancel()
			for range 2 {
				if _, err := m.send(ctx, sendOptions{writes: true}); err != nil {
					failed.Add(1)
					return
				}
			}
		})
		time.Sleep(c.interval)
	}
	running.Wait()
	synctest.Wait()
	return int(failed.Load())
}

// tryLockTime is how long a TryLock takes at most.
const tryLockTime = 2 * time.Second

// wantNoMoreFailures runs a scenario twice. Renewals have no budget, so they show how many calls would fail without one.
func wantNoMoreFailures(t *testing.T, scenario func(context.Context) (failures int)) {
	t.Helper()
	var with, without int
	synctest.Test(t, func(t *testing.T) { with = scenario(t.Context()) })
	synctest.Test(t, func(t *testing.T) { without = scenario(asRenewal(t.Context())) })
	if with > without {
		t.Errorf("%d calls fail, and only %d without a budget", with, without)
	}
}

func TestBudgetFailsNoMoreCallsBesideOneFailedMember(t *testing.T) {
	for fault, failed := range map[string]member{"hung": hung, "cut off": leaderless} {
		for _, interval := range []time.Duration{0, time.Millisecond, 30 * time.Millisecond, 300 * time.Millisecond, time.Minute} {
			for _, shared := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, every %v, shared %v", fault, interval, shared), func(t *testing.T) {
					wantNoMoreFailures(t, func(ctx context.Context) int {
						m := newModelCluster(failed, healthy, healthy)
						if shared {
							m.random = rand.New(rand.NewPCG(1, 2))
						}
						return m.run(ctx, calls{2000, interval, tryLockTime})
					})
				})
			}
		}
	}
}

// The first calls after a slow period find no credit, a long delay, and a probe that was just spent.
func TestHungMemberIsPassedRightAfterASlowPeriod(t *testing.T) {
	for _, c := range []struct {
		calls
		mostFailures int // without a budget, 2.5 % of concurrent calls fail
	}{
		{calls{1, 0, tryLockTime}, 0},
		{calls{10, time.Second, tryLockTime}, 0},
		{calls{3000, 0, tryLockTime}, 45},
		{calls{3000, time.Millisecond, tryLockTime}, 45},
	} {
		synctest.Test(t, func(t *testing.T) {
			slow := responds(2500 * time.Millisecond)
			m := newModelCluster(slow, slow, slow)
			m.run(t.Context(), calls{100, 100 * time.Millisecond, time.Minute})
			m.driver.writeBudget.probed = time.Now()
			m.become(hung, healthy, healthy)
			if got := m.run(t.Context(), c.calls); got > c.mostFailures {
				t.Errorf("%d of %d calls fail, one every %v; want at most %d", got, c.count, c.interval, c.mostFailures)
			}
		})
	}
}

// What the followers forward to a leader that hangs is lost. No new call earns a credit here.
func TestRequestsRecoverFromAHungLeader(t *testing.T) {
	for election := time.Second; election <= 2*time.Second; election += 100 * time.Millisecond {
		for _, timeout := range []time.Duration{tryLockTime, 3 * time.Second, 5 * time.Second} {
			t.Run(fmt.Sprintf("election of %v, timeout of %v", election, timeout), func(t *testing.T) {
				wantNoMoreFailures(t, func(ctx context.Context) int {
					m := newModelCluster(hung, hung, hung)
					time.AfterFunc(election, func() { m.become(hung, healthy, healthy) })
					return m.run(ctx, calls{1000, 0, timeout})
				})
			})
		}
	}
}

func TestClusterInTroubleGetsFewCopies(t *testing.T) {
	slow := responds(1500 * time.Millisecond)
	for what, c := range map[string]struct {
		members []member
		want    float64 // copies for a call, without the probes
	}{
		"400 ms":               {slices.Repeat([]member{responds(400 * time.Millisecond)}, 3), 2},
		"1.5 s":                {[]member{slow, slow, slow}, 2},
		"slow and one cut off": {[]member{slow, slow, leaderless}, 3},
		"stalled":              {[]member{hung, hung, hung}, 1},
		"no leader":            {[]member{leaderless, leaderless, leaderless}, 3},
		"no leader, 1 member":  {[]member{leaderless}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newModelCluster(healthy, healthy, healthy)
			m.run(t.Context(), calls{1000, time.Millisecond, time.Second}) // This must save nothing for later.
			m.become(c.members...)
			const count = 1000
			began := time.Now()
			m.run(t.Context(), calls{count, 10 * time.Millisecond, 5 * time.Second})
			probes := 1 + int(time.Since(began)/hedgeDelay) // The first is due at once.
			if got, want := len(m.copies), int(c.want*count)+probes; got > want {
				t.Errorf("%s: %d copies for %d calls, want at most %d", what, got, count, want)
			}
		})
	}
}

func TestQuickReadsDoNotPayForCopiesOfWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModelCluster(hung, hung, hung)
		var writes sync.WaitGroup
		writes.Go(func() { m.run(t.Context(), calls{100, 0, time.Second}) })
		synctest.Wait()
		m.become(healthy, healthy, healthy)
		for range 100 {
			m.send(t.Context(), sendOptions{})
		}
		m.become(hung, hung, hung)
		writes.Wait()
		if got, probes := len(m.copies), int(time.Second/hedgeDelay); got > probes {
			t.Errorf("%d copies of writes, want at most %d probes", got, probes)
		}
	})
}

func TestRenewalsAreCopiedWithoutABudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModelCluster(hung, hung, hung)
		const count = 100
		began := time.Now()
		m.run(asRenewal(t.Context()), calls{count, 0, 3 * time.Second})
		byAge := map[int64]int{}
		for _, at := range m.copies {
			byAge[at.Sub(began).Milliseconds()]++
		}
		for _, ms := range []int64{0, 250, 625, 1187, 2031} {
			if byAge[ms] != count {
				t.Fatalf("copies by milliseconds: %v, want %d at %d", byAge, count, ms)
			}
		}
	})
}

func TestRequestsOutlastAnElection(t *testing.T) {
	for _, members := range []int{1, 3} {
		for _, c := range []struct {
			count    int
			election time.Duration
		}{{1, 1700 * time.Millisecond}, {100, time.Second}} {
			synctest.Test(t, func(t *testing.T) {
				m := newModelCluster(slices.Repeat([]member{leaderless}, members)...)
				time.AfterFunc(c.election, func() { m.become(slices.Repeat([]member{healthy}, members)...) })
				if got := m.run(t.Context(), calls{c.count, 0, tryLockTime}); got > 0 {
					t.Errorf("%d members, an election of %v: %d of %d calls fail", members, c.election, got, c.count)
				}
			})
		}
	}
}

func TestOutcomeOfSeveralCopies(t *testing.T) {
	timesOut := func(context.Context) error { return rpctypes.ErrGRPCTimeout }
	for what, c := range map[string]struct {
		members                         []member
		succeeds, inFlight, isUnapplied bool
	}{
		"the first responds":     {members: []member{healthy, hung, hung}, succeeds: true},
		"the first refuses":      {members: []member{leaderless, healthy, hung}, succeeds: true},
		"the first is hung":      {members: []member{hung, healthy, healthy}, succeeds: true, inFlight: true},
		"the first times out":    {members: []member{timesOut, healthy, healthy}, succeeds: true, inFlight: true},
		"the second is too late": {members: []member{responds(300 * time.Millisecond), hung}, succeeds: true, inFlight: true},
		"all refuse":             {members: []member{leaderless, leaderless, leaderless}, isUnapplied: true},
		"one does not refuse":    {members: []member{leaderless, hung, leaderless}, inFlight: true},
		"one has timed out":      {members: []member{timesOut, leaderless, leaderless}, inFlight: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			inFlight, err := newModelCluster(c.members...).send(ctx, sendOptions{writes: true})
			if (err == nil) != c.succeeds || inFlight != c.inFlight || notApplied(err) != c.isUnapplied {
				t.Errorf("VIOLATION: %s: in flight %v, not applied %v, %v", what, inFlight, notApplied(err), err)
			}
			time.Sleep(time.Second) // for the copies that are left
		})
	}
}

func TestRequestWithoutACallerSendsNoFurtherCopy(t *testing.T) {
	for what, failed := range map[string]member{"hung": hung, "leaderless": leaderless} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			callerLeft := make(chan struct{})
			close(callerLeft)
			m := newModelCluster(failed, failed, failed)
			m.send(ctx, sendOptions{writes: true, callerLeft: callerLeft})
			synctest.Wait()
			if got := len(m.copies); got != 1 {
				t.Errorf("%s: %d copies, want 1", what, got)
			}
		})
	}
}

func TestFailingCleanupsShareOneRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Driver{life: driverkit.NewLifetime(t.Context()), cleanupSlots: make(chan struct{}, cleanupSlots)}
		var attempts, finished atomic.Int32
		var recovered atomic.Bool
		const cleanups, seconds = 1000, 60
		for range cleanups {
			d.life.Go(func() {
				d.repeatCleanup(d.life, func(context.Context) bool {
					attempts.Add(1)
					return recovered.Load()
				})
				finished.Add(1)
			})
		}
		time.Sleep(seconds * time.Second)
		if got, want := attempts.Load(), int32(2*cleanupSlots*seconds); got > want {
			t.Errorf("%d attempts in %d s, want at most %d", got, seconds, want)
		}
		recovered.Store(true)
		time.Sleep(2 * cleanupPause)
		if got := finished.Load(); got != cleanups {
			t.Errorf("%d of %d cleanups have finished after the outage", got, cleanups)
		}
		d.life.End()
		d.life.Wait()
	})
}

// A renewal that moves keys needs a lease, whose request has a context of its own.
func TestGrantForARenewalNeedsNoBudget(t *testing.T) {
	var budgeted atomic.Int32
	count := func(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption) error {
		if !isRenewal(ctx) {
			budgeted.Add(1)
		}
		return invoke(ctx, method, request, response, conn, opts...)
	}
	d := New(newLibraryClient(t, clientv3.Config{Endpoints: []string{etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr},
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(count)}}), nil)
	defer d.Close()
	if _, err := d.leases.grant(asRenewal(t.Context()), time.Minute); err != nil {
		t.Fatal(err)
	}
	if budgeted.Load() > 0 {
		t.Error("the request is not recognized as a renewal")
	}
}

// A member that forwards a request to a leader that has just died refuses it only after seconds.
func TestDelayedRefusalIsRetriedWithOneMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModelCluster(func(context.Context) error {
			time.Sleep(7 * time.Second)
			return rpctypes.ErrGRPCTimeoutDueToLeaderFail
		})
		time.AfterFunc(time.Second, func() { m.become(healthy) })
		if _, err := m.send(t.Context(), sendOptions{writes: true, persists: true}); err != nil {
			t.Error(err)
		}
	})
}

// No response is quick here, so hedges wait longer. Without a budget, 4.5 % of the calls fail.
func TestHungMemberOfADistantClusterIsPassed(t *testing.T) {
	for _, interval := range []time.Duration{10 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			distant := responds(300 * time.Millisecond)
			m := newModelCluster(hung, distant, distant)
			m.random = rand.New(rand.NewPCG(1, 2))
			if got := m.run(t.Context(), calls{1000, interval, tryLockTime}); got > 80 {
				t.Errorf("%d of 1000 calls fail, one every %v; want at most 80", got, interval)
			}
		})
	}
}

// The first copy is applied, and its response is lost.
func TestRevokeSucceedsIfALaterCopyFindsNoLease(t *testing.T) {
	var revokes atomic.Int32
	loseFirst := func(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
		opts ...grpc.CallOption) error {
		err := invoke(ctx, method, request, response, conn, opts...)
		if strings.HasSuffix(method, "/LeaseRevoke") && revokes.Add(1) == 1 {
			return rpctypes.ErrGRPCTimeoutDueToConnectionLost
		}
		return err
	}
	d := New(newLibraryClient(t, clientv3.Config{Endpoints: []string{etcdtest.Start(t, etcdtest.Options{}).Members[0].Addr},
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(loseFirst)}}), nil)
	defer d.Close()
	l, err := d.leases.grant(t.Context(), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.leases.revoke(t.Context(), l); err != nil || revokes.Load() != 2 {
		t.Errorf("after %d copies: %v", revokes.Load(), err)
	}
}
