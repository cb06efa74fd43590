package redislock_test

import (
	"context"
	"errors"
	"testing"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// openLocks takes a URL such as redis://:password@host:6379/0. Closing the client ends its connections.
func openLocks(ctx context.Context, url string) (*pawl.Client, error) {
	d, err := redislock.Open(ctx, url, nil)
	if err != nil {
		return nil, err
	}
	return pawl.New(d), nil
}

// A program that calls Open, as that of docs/backends/redis.md does, shares its locks with one that has its own client.
func TestRecipeWithoutAnAdapter(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	locks, err := openLocks(t.Context(), server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close()
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{server.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	other := pawl.New(redislock.New(client, nil))
	defer other.Close()

	err = locks.Mutex("report").Do(t.Context(), func(context.Context) error {
		lease, err := other.Mutex("report").TryLock(t.Context())
		if err != nil {
			return err
		}
		t.Error("VIOLATION: both programs hold the lock")
		return lease.Unlock()
	})
	if !errors.Is(err, pawl.ErrHeld) {
		t.Errorf("got %v, want ErrHeld", err)
	}
}
