package memlock_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

// Two clients of one backend contend as two processes would.
func Example() {
	backend := memlock.New()
	first, second := pawl.New(backend.Share()), pawl.New(backend.Share())
	defer first.Close()
	defer second.Close()

	err := first.Mutex("report").Do(context.Background(), func(context.Context) error {
		_, err := second.Mutex("report").TryLock(context.Background())
		return err
	})
	fmt.Println("held:", errors.Is(err, pawl.ErrHeld))
	// Output: held: true
}

// A test of what a program does when it loses a lock: no server, no mock, no waiting.
func ExampleDriver_Expire() {
	backend := memlock.New()
	locks := pawl.New(backend)
	defer locks.Close()

	err := locks.Mutex("report").Do(context.Background(), func(ctx context.Context) error {
		backend.Expire("report") // as if the process had been paused for too long
		<-ctx.Done()             // what a careful program watches
		return nil
	})
	fmt.Println(errors.Is(err, pawl.ErrLost))
	// Output: true
}
