package zklock_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/zklock/zktest"
)

// The end of a session is one transaction that lists all its nodes. A server must be able to read it from its log.
func testFullSession(t *testing.T, s *zktest.Server) {
	p := zktest.StartProxy(t, s.Addr)
	d := open(t, url(p.Addr), nil)
	name := func(i int) string { return fmt.Sprintf("%04d", i) + strings.Repeat("\x00", 4000) } // 12 KB as a path
	var holds []driver.Hold
	for len(holds) < 200 {
		r := request(driver.Exclusive, name(len(holds)), time.Hour)
		if _, err := try(t, d, r); err != nil {
			wantIs(t, "Try in a full session", err, driver.ErrInvalid)
			break
		}
		holds = append(holds, r.Hold)
	}
	if len(holds) == 200 || len(holds) < 100 {
		t.Fatalf("a session took %d nodes of 12 KB", len(holds))
	}
	// Every way in which a node goes makes room again.
	release(t, d, holds[0])
	for range 3 {
		_, err := try(t, d, request(driver.Exclusive, name(1), time.Hour))
		wantIs(t, "TryLock of a held name", err, driver.ErrHeld)
		waiter, err := d.Enter(t.Context(), waiting(request(driver.Exclusive, name(1), time.Hour)))
		if err != nil {
			t.Fatal(err)
		}
		_, err = waiter.Try(t.Context(), 1)
		if err := errors.Join(err, waiter.Leave(t.Context())); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("%sa waiter: %v", testkit.ViolationIf(err == nil), err)
		}
	}
	acquire(t, d, request(driver.Exclusive, name(0), time.Hour))
	if err := p.EndSession(); err != nil {
		t.Fatal(err)
	}
	restart(t, s)
	testkit.Eventually(t, "the next session has room", func() bool {
		_, err := try(t, d, request(driver.Exclusive, name(int(ids.Add(1)%5000)), time.Second))
		return err == nil
	})
}

// A request that exceeds the server's buffer costs the connection. The holder's description counts towards it.
func TestManyPermitsWithALongDescription(t *testing.T) {
	t.Parallel()
	d := open(t, url(server.Addr), nil)
	r := request(driver.Permits, fresh(), time.Minute)
	r.Permits, r.Limit, r.Who.Note = 1000, 1000, strings.Repeat("n", 2000)
	h, _ := acquire(t, d, r)
	got, err := d.Inspect(t.Context(), r.Name)
	if err != nil || len(got.Holds) != 1 || got.Holds[0].Permits != 1000 || got.Holds[0].Who.Note != r.Who.Note {
		t.Errorf("Inspect: %d holds, %v", len(got.Holds), err)
	}
	if err := d.Release(t.Context(), h, driver.End{Keep: time.Millisecond}); err != nil {
		t.Error(err)
	}
}

func TestBadRequests(t *testing.T) {
	t.Parallel()
	d := open(t, url(server.Addr), nil)
	for what, change := range map[string]func(r *driver.Request){
		"an odd ID":          func(r *driver.Request) { r.ID = "me/1" },
		"a thousand permits": func(r *driver.Request) { r.Kind, r.Permits, r.Limit = driver.Permits, 1001, 2000 },
		"a huge value":       func(r *driver.Request) { r.Kind, r.Value = driver.Leader, make([]byte, 1<<20) },
	} {
		r := request(driver.Exclusive, fresh(), time.Second)
		change(&r)
		_, err := d.Enter(t.Context(), r)
		wantIs(t, what, err, driver.ErrInvalid)
	}
}
