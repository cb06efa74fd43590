package redistest_test

import (
	"testing"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

func Example() {
	// In a test function:
	test := func(t *testing.T) {
		s := redistest.Start(t, "--maxmemory-policy", "noeviction") // it ends with the test
		d, err := redislock.Open(t.Context(), s.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		locks := pawl.New(d)
		defer locks.Close()

		lease, err := locks.Mutex("report").Lock(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		s.Restart() // without persistence, it loses the lock
		if lease.Unlock() == nil {
			t.Error("the loss was not reported")
		}
	}
	_ = test
}
