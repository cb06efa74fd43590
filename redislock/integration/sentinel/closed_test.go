package sentinel_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock"
	"github.com/pawl-lock/pawl/redislock/redistest"
)

// wrapper has the shape of the clients of rueidishook and rueidisotel.
type wrapper struct{ rueidis.Client }

// A closed client is a final error. rueidis reports the same error when it has only closed its connections to a
// demoted primary, and that is retried.
func TestClosedClient(t *testing.T) {
	t.Parallel()
	var addrs []string
	for _, s := range redistest.NewSentinel(t).Sentinels {
		addrs = append(addrs, s.Addr)
	}
	for name, wrap := range map[string]func(rueidis.Client) rueidis.Client{
		"plain":   func(c rueidis.Client) rueidis.Client { return c },
		"wrapped": func(c rueidis.Client) rueidis.Client { return &wrapper{wrapper{c}} },
	} {
		t.Run(name, func(t *testing.T) {
			c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: addrs, DisableRetry: true,
				Sentinel: rueidis.SentinelOption{MasterSet: "mymaster"}})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			locks := pawl.New(redislock.New(wrap(c), nil))
			defer locks.Close()
			for _, node := range c.Nodes() {
				node.Close()
			}
			if _, err := locks.Mutex("orders").TryLock(t.Context()); errors.Is(err, driver.ErrInvalid) ||
				!errors.Is(err, rueidis.ErrClosing) {
				t.Errorf("without connections to the primary: got %v, want an error that is retried", err)
			}
			c.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			if _, err := locks.Mutex("invoices").Lock(ctx); !errors.Is(err, driver.ErrInvalid) ||
				!errors.Is(err, rueidis.ErrClosing) {
				t.Errorf("closed: got %v, want ErrInvalid", err)
			}
		})
	}
}
