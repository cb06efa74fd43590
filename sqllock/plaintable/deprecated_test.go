package plaintable

import (
	"testing"

	"github.com/pawl-lock/pawl/sqllock/tables"
)

// test/compat runs a program that uses this package against real servers.

func TestEveryOptionIsForwarded(t *testing.T) {
	o := &Options{
		Table: "t", UTC: true, Tokens: "k", Prefix: "p",
		Columns: Columns{LockKey: "c0", LockValue: "c1", ExpireTime: "c2"},
	}
	want := tables.Plain{
		Table: "t", UTC: true, Tokens: "k", Prefix: "p",
		LockKey: "c0", LockValue: "c1", ExpireTime: "c2",
	}
	if got := o.layout(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := (*Options)(nil).layout(); got != (tables.Plain{}) {
		t.Errorf("nil options: got %+v, want the defaults", got)
	}
}
