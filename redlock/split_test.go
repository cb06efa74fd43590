package redlock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
)

// A waiter that is notified again and again must not keep the vote that the waiter with priority needs.
func TestWaiterThatKeepsRetryingReleasesItsVote(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		for _, member := range q[:2] { // two rivals have one vote each
			rival := pawl.New(member.Share()).With(pawl.Options{TTL: ttl})
			defer rival.Close()
			defer mustLock(t, rival).Unlock()
		}
		d, wires := q.process(t, nil)
		for _, w := range wires {
			w.set(slow(roundTrip))
		}
		p, err := d.Enter(t.Context(), request(waits))
		if err != nil {
			t.Fatal(err)
		}
		defer p.Leave(context.Background())
		for end := time.Now().Add(12 * roundTrip); time.Now().Before(end); {
			if _, err := p.Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
				t.Fatalf("got %v, want ErrHeld", err)
			}
		}
		if wires[2].Calls("Release") == 0 {
			t.Error("the waiter still has its vote after twelve round trips")
		}
	})
}
