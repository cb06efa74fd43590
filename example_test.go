package pawl_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/memlock"
)

func Example() {
	ctx := context.Background()
	locks := pawl.New(memlock.New()) // or the driver of redislock, sqllock, etcdlock, zklock or filelock
	defer locks.Close()

	lease, err := locks.Mutex("order:1001").TryLock(ctx) // or Lock, which waits
	switch {
	case errors.Is(err, pawl.ErrHeld):
		fmt.Println("busy, try again later:", err)
		return
	case errors.Is(err, pawl.ErrUnavailable):
		fmt.Println("the backend is down:", err)
		return
	case err != nil:
		fmt.Println(err)
		return
	}
	defer lease.Unlock()
	ctx = lease.Context(ctx) // cancelled if the lease is lost: pass it to all work under the lock
	fmt.Println("fenced:", lease.Token() > 0, "alive:", ctx.Err() == nil)
	// Output: fenced: true alive: true
}

func ExampleMutex_Do() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	err := locks.Mutex("report").Do(context.Background(), func(ctx context.Context) error {
		// The same name again, deeper in the call: the context re-enters.
		return locks.Mutex("report").Do(ctx, func(ctx context.Context) error {
			fmt.Println("inside, twice")
			return ctx.Err()
		})
	})
	fmt.Println(err)
	// Output:
	// inside, twice
	// <nil>
}

func ExampleClient_With() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	patient := locks.With(pawl.Options{Wait: 20 * time.Millisecond, Note: "deploy 812"})
	lease, _ := patient.Mutex("prod").Lock(context.Background())
	defer lease.Unlock()
	_, err := patient.Mutex("prod").Lock(context.Background())
	fmt.Println(errors.Is(err, pawl.ErrHeld), errors.Is(err, context.DeadlineExceeded))
	// Output: true true
}

func ExampleSemaphore_Weight() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	slots := locks.Semaphore("render", 5)
	heavy, err := slots.Weight(4).Lock(context.Background())
	fmt.Println(err)
	_, err = slots.Weight(2).TryLock(context.Background())
	fmt.Println(errors.Is(err, pawl.ErrHeld))
	fmt.Println(heavy.Unlock())
	// Output:
	// <nil>
	// true
	// <nil>
}

func ExampleMutex() {
	ctx, locks := context.Background(), pawl.New(memlock.New())
	defer locks.Close()
	m := locks.Mutex("report")
	lease, err := m.Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	_, err = m.TryLock(ctx)
	fmt.Println("held:", errors.Is(err, pawl.ErrHeld))
	fmt.Println("unlock:", lease.Unlock())
	// Output:
	// held: true
	// unlock: <nil>
}

func ExampleClient_FairMutex() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	// The waiters of all processes are served in order of arrival.
	err := locks.FairMutex("deploy").Do(context.Background(), func(ctx context.Context) error {
		fmt.Println("deploying")
		return nil
	})
	fmt.Println(err)
	// Output:
	// deploying
	// <nil>
}

func ExampleRWMutex() {
	ctx, locks := context.Background(), pawl.New(memlock.New())
	defer locks.Close()
	config := locks.RWMutex("config")
	for range 2 {
		lease, err := config.RLock(ctx)
		if err != nil {
			log.Fatal(err)
		}
		defer lease.Unlock()
		fmt.Println("reading")
	}
	_, err := config.TryLock(ctx)
	fmt.Println("the writer must wait:", errors.Is(err, pawl.ErrHeld))
	// Output:
	// reading
	// reading
	// the writer must wait: true
}

func ExampleSemaphore() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	for range 3 {
		lease, err := locks.Semaphore("exports", 2).TryLock(context.Background())
		defer lease.Unlock() // safe on a nil lease
		fmt.Println("admitted:", err == nil)
	}
	// Output:
	// admitted: true
	// admitted: true
	// admitted: false
}

func ExampleAll() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	// Transfers in opposite directions cannot deadlock, whatever the order of the arguments.
	accounts := pawl.All(locks.Mutex("account:bob"), locks.Mutex("account:alice"))
	err := accounts.Do(context.Background(), func(ctx context.Context) error {
		fmt.Println("both accounts are locked")
		return nil
	})
	fmt.Println(err)
	// Output:
	// both accounts are locked
	// <nil>
}

func ExampleOptions_noReentry() {
	locks := pawl.New(memlock.New()).With(pawl.Options{NoReentry: true})
	defer locks.Close()
	err := locks.Mutex("repo:7").Do(context.Background(), func(ctx context.Context) error {
		_, err := locks.Mutex("repo:7").TryLock(ctx)
		return err
	})
	fmt.Println(errors.Is(err, pawl.ErrHeld))
	// Output: true
}

func ExampleElection() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	election := locks.Election("indexer")
	err := election.Run(context.Background(), "10.0.0.7:8080", func(ctx context.Context) error {
		// A real leader works here until ctx ends.
		leader, err := election.Leader(ctx)
		fmt.Printf("the leader is at %s\n", leader.Value)
		return err
	})
	fmt.Println(err)
	// Output:
	// the leader is at 10.0.0.7:8080
	// <nil>
}

func ExampleElection_Observe() {
	ctx := context.Background()
	locks := pawl.New(memlock.New())
	defer locks.Close()
	election := locks.Election("indexer")
	term, err := election.Campaign(ctx, "10.0.0.7:8080")
	if err != nil {
		log.Fatal(err)
	}
	for leader, err := range election.Observe(ctx) {
		if err != nil {
			log.Fatal(err) // a service would wait, and call Observe again
		}
		if leader.Term == 0 {
			fmt.Println("there is no leader")
			break
		}
		fmt.Printf("the leader is at %s\n", leader.Value)
		term.Unlock()
	}
	// Output:
	// the leader is at 10.0.0.7:8080
	// there is no leader
}

func ExampleLease_Detach() {
	ctx := context.Background()
	backend := memlock.New()
	first, second := pawl.New(backend), pawl.New(backend.Share()) // two processes
	defer first.Close()
	defer second.Close()

	lease, err := first.Mutex("document:7").Lock(ctx)
	if err != nil {
		log.Fatal(err)
	}
	ticket, err := lease.Detach() // the lock stays held for one TTL
	if err != nil {
		log.Fatal(err)
	}
	attached, err := second.Attach(ctx, ticket)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(attached.Token() == lease.Token(), attached.Unlock())
	// Output: true <nil>
}

func ExampleSchedule() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	ctx, stop := context.WithCancel(context.Background())
	// Every node calls Run, and one of them runs each tick. The first tick is the start of the current hour.
	err := locks.Schedule("report", time.Hour).Run(ctx, func(ctx context.Context) error {
		fmt.Println("minute of the tick:", pawl.Tick(ctx).Minute())
		stop() // as a shutdown would
		return nil
	})
	fmt.Println(err)
	// Output:
	// minute of the tick: 0
	// context canceled
}

func ExampleOnce() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	for range 2 { // the client sends its request twice, with the same idempotency key
		receipt, err := pawl.Once(context.Background(), locks, "charge:7f3a", 24*time.Hour,
			func(ctx context.Context) (string, error) {
				fmt.Println("charging the card")
				return "receipt 1", nil
			})
		fmt.Println(receipt, err)
	}
	// Output:
	// charging the card
	// receipt 1 <nil>
	// receipt 1 <nil>
}

// A flash sale of 100 items in 8 parts. A buyer begins at a part of his own, goes on while parts are held or empty, and
// hears "sold out" only when every part was seen to be empty.
func ExampleStriped_Any() {
	locks := pawl.New(memlock.New())
	defer locks.Close()
	const parts = 8
	var stock [parts]int // in a program: one row each
	for i := range 100 {
		stock[i%parts]++
	}

	phones := locks.Striped("phones", parts)
	buy := func(ctx context.Context, buyer string) (bool, error) {
		return phones.Any(ctx, phones.Of(buyer), func(ctx context.Context, part int) (bool, error) {
			if stock[part] == 0 {
				return false, nil // on to the next part
			}
			stock[part]--
			return true, nil
		})
	}

	var wg sync.WaitGroup
	sold := make(chan bool, 150)
	for i := range 150 {
		wg.Go(func() {
			ok, err := buy(context.Background(), fmt.Sprint("buyer ", i))
			if err != nil {
				fmt.Println("the store is in trouble:", err)
			}
			sold <- ok
		})
	}
	wg.Wait()
	close(sold)
	n := 0
	for ok := range sold {
		if ok {
			n++
		}
	}
	left := 0
	err := phones.Each(context.Background(), func(_ context.Context, part int) error {
		left += stock[part]
		stock[part] = 0
		return nil
	})
	fmt.Println(n, "sold,", left, "left,", err)
	// Output: 100 sold, 0 left, <nil>
}
