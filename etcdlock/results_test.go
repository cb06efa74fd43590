package etcdlock_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/etcdlock"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
)

func TestRewrittenResultLeavesNoLeases(t *testing.T) {
	client := etcdtest.Start(t, etcdtest.Options{}).Client()
	d := etcdlock.New(client, nil)
	defer d.Close()
	wantLeases := func(want int) {
		t.Helper()
		all, err := client.Leases(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if len(all.Leases) != want {
			t.Errorf("the cluster has %d leases, want %d", len(all.Leases), want)
		}
	}
	for _, n := range []int{1, 2, 2, 3, 1, 4} {
		if err := d.PutResult(t.Context(), "@job:a", fmt.Append(nil, n), time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	wantLeases(1)

	r, err := d.Result(t.Context(), "@job:a")
	if err != nil {
		t.Fatal(err)
	}
	if err := d.DeleteResult(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	wantLeases(0)
}
