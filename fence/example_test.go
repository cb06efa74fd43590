package fence_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/memlock"
)

// A resource refuses a holder whose lease has expired. For a SQL database, see [fence.Do].
func Example() {
	backend := memlock.New()
	locks := pawl.New(backend)
	defer locks.Close()
	var stock fence.Gate
	lock := func() *pawl.Lease {
		lease, err := locks.Mutex("stock").Lock(context.Background())
		if err != nil {
			log.Fatal(err)
		}
		return lease
	}

	paused := lock()
	defer paused.Unlock()
	backend.Expire("stock") // Its process was paused for longer than the TTL.
	next := lock()
	defer next.Unlock()

	fmt.Println("next holder:", stock.Claim("stock", next))
	fmt.Println("paused holder is stale:", errors.Is(stock.Claim("stock", paused), fence.ErrStale))
	// Output:
	// next holder: <nil>
	// paused holder is stale: true
}
