package zklock_test

import (
	"fmt"
	"testing"
	"time"
)

func TestRewrittenResultLeavesNoNodes(t *testing.T) {
	t.Parallel()
	root := "/" + fresh()
	conn, d := connect(t, server.Addr, time.Minute), open(t, "zookeeper://"+server.Addr+root, nil)
	wantNodes := func(want int) {
		t.Helper()
		var entries []string
		for _, bucket := range childrenOf(t, conn, root+"/%expiry") {
			entries = append(entries, childrenOf(t, conn, root+"/%expiry/"+bucket)...)
		}
		if nodes := childrenOf(t, conn, root+"/@job:a"); len(nodes) != want || len(entries) != want {
			t.Errorf("the name has the nodes %q and the index %q, want %d of each", nodes, entries, want)
		}
	}
	for i := range 10 {
		if err := d.PutResult(t.Context(), "@job:a", fmt.Append(nil, i), time.Duration(1+i%3)*time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	wantNodes(1)

	r, err := d.Result(t.Context(), "@job:a")
	if err != nil {
		t.Fatal(err)
	}
	r.Remaining += 24 * time.Hour // as if the writer's clock differed, so that its entry is in another bucket
	if err := d.DeleteResult(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	wantNodes(0)
}
