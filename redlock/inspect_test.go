package redlock_test

import (
	"context"
	"iter"
	"testing"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/task"
	"github.com/pawl-lock/pawl/memlock"
	"github.com/pawl-lock/pawl/redlock"
)

// unreadable is a member that can read none of its entries.
type unreadable struct{ *memlock.Driver }

func (unreadable) List(context.Context, string) iter.Seq2[driver.Record, error] {
	return func(yield func(driver.Record, error) bool) { yield(driver.Record{}, task.Incomplete(driver.ErrDenied)) }
}

func TestListShowsABareMajorityThatOneMemberCannotRead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, without := memlock.New(), memlock.New(), memlock.New()
		r := request(func(*driver.Request) {})
		for _, member := range []driver.Driver{a, b} {
			if _, _, _, err := try(t, member, r); err != nil {
				t.Fatal(err)
			}
		}
		d := redlock.New([]driver.Driver{unreadable{a}, b, without}, nil)
		defer d.Close()
		listed := 0
		for _, err := range d.List(t.Context(), "") {
			if err != nil {
				t.Fatal(err)
			}
			listed++
		}
		if listed != 1 {
			t.Errorf("%d names were listed, want the held one", listed)
		}
	})
}
