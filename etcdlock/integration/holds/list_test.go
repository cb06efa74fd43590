package holds

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/etcdlock/etcdtest"
	"github.com/pawl-lock/pawl/etcdlock/internal/suite"
)

// The locks lie before, between and after results. Each always has a reader, but another one at each request of List.
func TestListFindsLocksWhoseHoldersChange(t *testing.T) {
	t.Parallel()
	c := etcdtest.Start(t, etcdtest.Options{})
	d := suite.Open(t, c.URL, nil)
	for _, name := range []string{"b", "d"} {
		if err := d.PutResult(t.Context(), name, []byte("result"), time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	readers := map[string]driver.Hold{}
	replaceReaders := func() {
		for _, name := range []string{"a", "c", "e"} {
			r := newRequest(driver.Read, name, time.Hour)
			if _, err := try(t, d, r); err != nil {
				t.Fatal(err)
			}
			if previous, ok := readers[name]; ok {
				release(t, d, previous, driver.End{})
			}
			readers[name] = r.Hold
		}
	}
	lister := intercepted(t, c, func(_ *pb.TxnRequest, send func() error) error {
		replaceReaders()
		return send()
	})
	var listed string
	for r, err := range lister.(driver.Inspector).List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		for range r.Holds {
			listed += r.Name
		}
	}
	if listed != "ace" {
		t.Errorf("the listed holds are those of %q, want one each of a, c and e", listed)
	}
}
