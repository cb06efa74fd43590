package state_test

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// arrived returns a request that began to wait at some second.
func arrived(kind driver.Kind, id string, second int64) driver.Request {
	want := ask(kind, id)
	want.Arrival = time.Unix(second, 0)
	return want
}

func TestOnlyAQueueInMemoryIsOrderedByArrival(t *testing.T) {
	for inMemory, want := range map[bool]string{true: "xbcde", false: "xdcbe"} {
		r, _ := holding(t, driver.Exclusive)
		s := at(2, "q")
		s.OrderByArrival = inMemory
		for _, waiter := range []driver.Request{
			ask(driver.Exclusive, "x"), // Its arrival is unknown, so nobody passes it.
			arrived(driver.Exclusive, "d", 2),
			arrived(driver.Exclusive, "c", 1),
			arrived(driver.Exclusive, "b", 1),
			ask(driver.Exclusive, "e"),
		} {
			_, err := r.Try(s, waiter, 1, time.Second)
			wantRefusal(t, waiter.ID, err, driver.ErrHeld)
		}
		var order string
		for _, w := range r.Queue {
			order += w.ID
		}
		if order != want {
			t.Errorf("OrderByArrival %t: the order is %s, want %s", inMemory, order, want)
		}
	}
}

func TestReaderThatArrivedBeforeAWaitingWriterIsGranted(t *testing.T) {
	r, _ := holding(t, driver.Read)
	s := at(2, "q")
	s.OrderByArrival = true
	_, err := r.Try(s, arrived(driver.Write, "writer", 2), 1, time.Second)
	wantRefusal(t, "a writer beside a reader", err, driver.ErrHeld)
	acquire(t, r, s, arrived(driver.Read, "earlier", 1))
}
