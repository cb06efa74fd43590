package shedlock

import (
	"testing"
	"time"

	"github.com/pawl-lock/pawl/sqllock/tables"
)

// test/compat runs a program that uses this package against real servers.

func TestEveryOptionIsForwarded(t *testing.T) {
	o := &Options{
		Table: "t", ClientClock: time.UTC, Tokens: "k", Prefix: "p",
		Columns: Columns{Name: "c0", LockUntil: "c1", LockedAt: "c2", LockedBy: "c3"},
	}
	want := tables.ShedLock{
		Table: "t", ClientClock: time.UTC, Tokens: "k", Prefix: "p",
		Name: "c0", LockUntil: "c1", LockedAt: "c2", LockedBy: "c3",
	}
	if got := o.layout(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := (*Options)(nil).layout(); got != (tables.ShedLock{}) {
		t.Errorf("nil options: got %+v, want the defaults", got)
	}
}
