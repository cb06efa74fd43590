package zklock_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// The negotiated session timeout counts, not the requested one.
func TestGrantLastsTwoThirdsOfTheSession(t *testing.T) {
	t.Parallel()
	d := open(t, url(server.Addr), &zklock.Options{SessionTimeout: time.Hour}) // the server allows a minute
	for ttl, want := range map[time.Duration]time.Duration{time.Hour: 40 * time.Second,
		10 * time.Second: 10 * time.Second} {
		for _, kind := range testkit.AllKinds {
			h, g := acquire(t, d, request(kind, fresh(), ttl))
			if g.TTL != want {
				t.Errorf("%s: a TTL of %v is granted for %v, want %v", kind, ttl, g.TTL, want)
			}
			if err := d.Release(t.Context(), h, driver.End{}); err != nil {
				t.Error(err)
			}
		}
	}
}

// TestUnrenewedHoldExpires: the session of a living process does not end, so the driver ends what nobody renews.
func TestUnrenewedHoldExpires(t *testing.T) {
	t.Parallel()
	for _, kind := range testkit.AllKinds {
		t.Run(kind.String(), func(t *testing.T) {
			t.Parallel()
			d := open(t, url(server.Addr), nil)
			r := request(kind, fresh(), 4*time.Second)
			var lost atomic.Int64
			r.Notify = func(s driver.Signal) {
				if s == driver.Lost {
					lost.Store(int64(driver.Now()))
				}
			}
			h, g := acquire(t, d, r)
			testkit.Eventually(t, "the hold expires", func() bool { return lost.Load() != 0 })
			if early := g.Sent.Add(g.TTL).Sub(driver.Instant(lost.Load())); early > 0 {
				t.Errorf("VIOLATION: it expired %v before its TTL", early)
			}
			wantIs(t, "Renew of a hold that expired", d.Renew(t.Context(), []driver.Hold{h})[0], driver.ErrNotHeld)
			wantIs(t, "Release of a hold that expired", d.Release(t.Context(), h, driver.End{}), driver.ErrNotHeld)
			rival := request(kind, r.Name, time.Minute)
			if kind == driver.Read {
				rival.Kind = driver.Write
			}
			acquire(t, d, rival)
		})
	}
}

// A thousand holds cost four requests, and each has a result of its own.
func TestRenewalsAreBatched(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	d := open(t, url(p.Addr), &zklock.Options{SessionTimeout: 20 * time.Second})
	const n = 1000
	prefix := fresh()
	holds := make([]driver.Hold, n)
	errs := make(chan error, n)
	for i := range n {
		go func() {
			r := request(driver.Exclusive, prefix+string(rune('a'+i%26))+newID(), time.Minute)
			contender, err := d.Enter(t.Context(), r)
			if err == nil {
				var g driver.Grant
				g, err = contender.Try(t.Context(), 1)
				r.Hold.Token = g.Token
			}
			holds[i] = r.Hold
			errs <- err
		}()
	}
	for range n {
		if err := <-errs; err != nil {
			t.Fatal(err)
		}
	}
	p.Counts()
	for i, err := range d.Renew(t.Context(), holds) {
		if err != nil {
			t.Fatalf("hold %d of %d: %v", i, n, err)
		}
	}
	counts := p.Counts()
	delete(counts, zktest.GetData) // watches of holds that last
	delete(counts, zktest.Sync)    // the cleanup of directories
	delete(counts, zktest.Exists)  // likewise
	if total := counts[zktest.Multi]; len(counts) != 1 || total > 4 {
		t.Errorf("the renewal of %d holds took these requests: %v, want at most 4 transactions", n, counts)
	}
	// Another client deletes some: only those are lost.
	conn := connect(t, server.Addr, 20*time.Second)
	for _, i := range []int{0, 300, 301, 999} {
		if !deleteAll(t, conn, "/locks/"+strings.ReplaceAll(holds[i].Name, "/", "%2F")) {
			t.Fatalf("no directory of %q", holds[i].Name)
		}
	}
	for i, err := range d.Renew(t.Context(), holds) {
		gone := i == 0 || i == 300 || i == 301 || i == 999
		if gone != errors.Is(err, driver.ErrNotHeld) || !gone && err != nil {
			t.Errorf("%shold %d: %v", testkit.ViolationIf(gone && err == nil), i, err)
		}
	}
}

// A renewal is split before it gets too large for a server.
func TestRenewalOfLongNamesIsSplit(t *testing.T) {
	t.Parallel()
	d := open(t, url(server.Addr), nil)
	var holds []driver.Hold
	for range 120 {
		h, _ := acquire(t, d, request(driver.Exclusive, fresh()+strings.Repeat("\x00", 4000), time.Minute))
		holds = append(holds, h)
	}
	for i, err := range d.Renew(t.Context(), holds) {
		if err != nil {
			t.Fatalf("hold %d: %v", i, err)
		}
	}
	r := request(driver.Permits, strings.Repeat("\x00", 4096), time.Minute)
	r.Permits, r.Limit = 500, 500
	_, err := d.Enter(t.Context(), r)
	wantIs(t, "five hundred permits of a very long name", err, driver.ErrInvalid)
}

// A follower that has lost the leader still serves reads, so a read says nothing about the session.
func TestGrantNeedsTheLeader(t *testing.T) {
	t.Parallel()
	p := proxied(t)
	holder, d := open(t, url(server.Addr), nil), open(t, url(p.Addr), &zklock.Options{SessionTimeout: 9 * time.Second})
	for _, wait := range []time.Duration{0, time.Second} {
		h, _ := acquire(t, holder, request(driver.Exclusive, fresh(), time.Minute))
		waiter, err := d.Enter(t.Context(), waiting(request(driver.Exclusive, h.Name, time.Minute)))
		if err != nil {
			t.Fatal(err)
		}
		_, err = waiter.Try(t.Context(), 1)
		wantIs(t, "Try of a held name", err, driver.ErrHeld)
		lastWrite := driver.Now()
		time.Sleep(wait)
		release(t, holder, h)
		p.Counts()
		g, err := waiter.Try(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		if p.Counts()[zktest.Multi] == 0 && g.Sent > lastWrite {
			t.Errorf("VIOLATION: after a wait of %v the grant is trusted from a read", wait)
		}
		if late := lastWrite.Add(wait).Sub(g.Sent); wait > 0 && late > 0 {
			t.Errorf("after a wait of %v the grant is %v old", wait, late)
		}
	}
}

// A holder whose connection is dead stops before the server gives its name away.
func TestLeaseEndsBeforeItsSession(t *testing.T) {
	t.Parallel()
	random := testkit.NewRandom(1)
	for i := range 4 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			p := proxied(t)
			holder, rival := client(t, p.Addr, session), client(t, server.Addr, session)
			name := fresh()
			lease, err := holder.Mutex(name).Lock(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			lost := make(chan driver.Instant, 1)
			go func() {
				<-lease.Done()
				lost <- driver.Now()
			}()
			time.Sleep(random.Duration(session / 2)) // anywhere between two renewals
			if i%2 == 0 {
				p.Hole(true)
			} else {
				p.Refuse(true)
				p.Cut()
			}
			next, err := rival.Mutex(name).Lock(ctxFor(t, session+testTimeout))
			got := driver.Now()
			if err != nil {
				t.Fatalf("nobody got the name of a dead holder: %v", err)
			}
			select {
			case at := <-lost:
				if at >= got {
					t.Errorf("VIOLATION: the holder was notified %v after the next one acquired the lock", at.Sub(got))
				}
			default:
				t.Error("VIOLATION: the holder did not know of its loss when the next one acquired the lock")
			}
			if next.Token() <= lease.Token() {
				t.Errorf("VIOLATION: token %d follows %d", next.Token(), lease.Token())
			}
			next.Unlock()
		})
	}
}
