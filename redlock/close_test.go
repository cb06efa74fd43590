package redlock_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redlock"
)

func TestCloseWaitsForAllMembersAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var members []driver.Driver
		for _, m := range backends(5) {
			members = append(members, slowToClose{m})
		}
		began := time.Now()
		if err := redlock.New(members, nil).Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v", took)
		}
	})
}

// Close ends what is under way and waits for it; the bubble would not end with a goroutine left.
func TestCloseEndsAllCalls(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := backends(3)
		holder, _ := q.process(t, nil)
		get(t, holder)
		d, wires := q.process(t, nil)
		for _, w := range wires {
			w.set(silent)
		}
		ended := make(chan error, 1)
		p, err := d.Enter(t.Context(), request(func(r *driver.Request) { r.Name = "silent" }))
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			_, err := p.Try(context.Background(), 1)
			ended <- err
		}()
		synctest.Wait()
		began := time.Now()
		if err := d.Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("Close took %v", took)
		}
		err = <-ended
		wantIs(t, "a Try under way", err, driver.ErrClosed)
		if errors.Is(err, driver.ErrNotDone) {
			t.Errorf("a Try whose requests may have arrived says for certain: %v", err)
		}
		if n := q.holds("n"); n != 3 {
			t.Errorf("Close of another process left %d of 3 holds", n)
		}
	})
}
