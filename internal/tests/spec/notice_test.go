package spec

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// Such a wait deadlocks with a caller that keeps to the order.
func TestWaitAgainstTheLockOrderIsReportedOnce(t *testing.T) {
	bubble(t, func(t *testing.T, backend *memlock.Driver, locks *pawl.Client) {
		var ops []string
		var mu sync.Mutex
		watched := locks.With(pawl.Options{OnEvent: func(e pawl.Event) {
			mu.Lock()
			defer mu.Unlock()
			ops = append(ops, string(e.Op)+" "+e.Name)
		}})
		other := pawl.New(backend.Share())
		defer other.Close()
		busy, _ := other.Mutex("a").Lock(t.Context())
		time.AfterFunc(5*time.Second, func() { busy.Unlock() })
		b, _ := watched.Mutex("b").Lock(t.Context())
		for _, name := range []string{"a", "b", "c"} {
			l, err := watched.Mutex(name).Lock(b.Context(t.Context()))
			if err != nil {
				t.Fatal(err)
			}
			l.Unlock()
		}
		b.Unlock()
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		want(t, "events", strings.Join(ops, ", "),
			"waiting b, acquired b, waiting a, out of order a, acquired a, released a, "+
				"waiting b, re-entered b, waiting c, acquired c, released c, released b")
	})
}
