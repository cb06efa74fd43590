package rowtest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

// The peer of the checks in this file is ShedLock, or a program that sends its statements, on the table "shedlock". It
// responds true or false to "lock NAME AT_MOST AT_LEAST" (in milliseconds) and "unlock NAME".

// MinHolds checks that pawl and the peer each respect the other's minimum hold. Its lock names begin with prefix.
func MinHolds(t *testing.T, locks *pawl.Client, p *testkit.Peer, prefix string) {
	ours, theirs := prefix+"-min-pawl", prefix+"-min-peer"
	if err := runJob(t, locks.With(pawl.Options{MinHold: time.Hour}), ours); err != nil {
		t.Fatal(err)
	}
	if p.Bool("lock %s 60000 0", ours) {
		t.Error("VIOLATION: the peer acquired during pawl's minimum hold")
	}
	if !runPeerJob(p, theirs) {
		t.Error("the peer could not acquire and release a free lock")
	}
	if err := runJob(t, locks, theirs); err == nil {
		t.Error("VIOLATION: pawl acquired during the peer's minimum hold")
	} else if !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("during the peer's minimum hold: %v, want ErrHeld", err)
	}
}

// Ticks lets pawl and the peer both try the job name at each tick, in either order and concurrently, and checks that
// exactly one of them runs it.
func Ticks(t *testing.T, db Database, locks *pawl.Client, p *testkit.Peer, name string, ticks int) {
	locks = locks.With(pawl.Options{MinHold: time.Hour})
	byPawl := 0
	for tick := range ticks {
		result, peerRan := make(chan bool, 1), false
		tryPeer := func() { peerRan = runPeerJob(p, name) }
		tryPawl := func() {
			err := runJob(t, locks, name)
			if err != nil && !errors.Is(err, pawl.ErrHeld) {
				t.Error(err)
			}
			result <- err == nil
		}
		switch tick % 4 {
		case 0:
			tryPeer()
			tryPawl()
		case 1:
			tryPawl()
			tryPeer()
		default:
			go tryPawl()
			tryPeer()
		}
		switch pawlRan := <-result; {
		case pawlRan && peerRan:
			t.Fatalf("VIOLATION: tick %d ran twice", tick)
		case pawlRan:
			byPawl++
		case !peerRan:
			t.Fatalf("tick %d was not run", tick)
		}
		db.Exec(t, "UPDATE shedlock SET lock_until = locked_at WHERE name = '"+name+"'") // End the minimum hold.
	}
	t.Logf("of %d ticks pawl ran %d, the peer %d", ticks, byPawl, ticks-byPawl)
}

func runJob(t *testing.T, locks *pawl.Client, name string) error {
	return locks.Mutex(name).TryDo(t.Context(), func(context.Context) error { return nil })
}

// runPeerJob has the peer acquire and release name with a minimum hold of an hour.
func runPeerJob(p *testkit.Peer, name string) bool {
	return p.Bool("lock %s 7200000 3600000", name) && p.Bool("unlock %s", name)
}
