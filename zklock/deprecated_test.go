package zklock_test

//lint:file-ignore SA1019 these are the tests of the deprecated API

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/zklock"
)

func TestNewOverTheCallersConnection(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, time.Hour) // the server grants a minute
	root, name := "/"+fresh(), fresh()
	makePersistent(t, conn, root, root+"/"+name, root+"/"+name+"/unrelated")
	reported, discard := make(chan zklock.Stranger, 1), slog.New(slog.DiscardHandler)
	d := zklock.New(conn, &zklock.Options{Root: root, Logger: discard,
		OnStranger: func(s zklock.Stranger) { reported <- s }})
	other := open(t, "zk://"+server.Addr, &zklock.Options{Root: root, Logger: discard})
	first, _ := acquire(t, other, request(driver.Exclusive, name, time.Minute))

	signals := make(chan driver.Signal, 10)
	await := func(want driver.Signal) {
		t.Helper()
		select {
		case got := <-signals:
			if got != want {
				t.Fatalf("got the signal %v, want %v", got, want)
			}
		case <-time.After(testTimeout):
			t.Fatalf("no signal %v", want)
		}
	}
	r := waiting(request(driver.Exclusive, name, time.Hour))
	r.Notify = func(s driver.Signal) { signals <- s }
	waiter, err := d.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := waiter.Try(t.Context(), 1); err == nil {
		t.Fatalf("VIOLATION: two holders of %q", name)
	}
	if s := <-reported; s.Node != "unrelated" {
		t.Errorf("OnStranger got %+v", s)
	}
	release(t, other, first)
	await(driver.Changed)
	if g, err := waiter.Try(t.Context(), 1); err != nil || g.TTL != 40*time.Second {
		t.Fatalf("granted for %v, %v, want two thirds of the negotiated timeout", g.TTL, err)
	}
	release(t, other, r.Hold)
	await(driver.Lost)

	d.Close()
	if _, _, err := conn.Exists(root); err != nil {
		t.Errorf("the caller's connection after Close: %v", err)
	}
	for _, bad := range []*zklock.Driver{zklock.New(nil, nil), zklock.New(conn, &zklock.Options{Root: "relative"})} {
		_, err := bad.Enter(t.Context(), r)
		wantIs(t, "a bad argument of New", err, driver.ErrInvalid)
		bad.Close()
	}
}

func TestElectionEndsWhenTheCallersConnectionIsClosed(t *testing.T) {
	t.Parallel()
	conn := connect(t, server.Addr, time.Minute)
	locks := pawl.New(zklock.New(conn, &zklock.Options{Root: "/" + fresh()})).With(pawl.Options{TTL: 5 * time.Second})
	defer locks.Close()
	err := locks.Election("e").Run(ctxFor(t, 2*time.Minute), "", func(ctx context.Context) error {
		conn.Close()
		<-ctx.Done()
		return nil
	})
	wantIs(t, "Run", err, driver.ErrInvalid)
}
