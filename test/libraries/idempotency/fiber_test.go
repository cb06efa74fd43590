package frameworks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gofiber/fiber/v3"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
	"github.com/pawl-lock/pawl/memlock"
)

// Fiber reuses the memory of a path parameter for a later request as soon as the handler has returned.

// serveFiber serves POST /ITEM, and returns the server's URL.
func serveFiber(t *testing.T, handler fiber.Handler) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	app := fiber.New()
	app.Post("/:item", handler)
	var server sync.WaitGroup
	server.Go(func() { app.Listener(listener, fiber.ListenConfig{DisableStartupMessage: true}) })
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		app.Shutdown()
		server.Wait()
	})
	return "http://" + listener.Addr().String()
}

// buy returns an error unless the response is 200.
func buy(url string, item int) error {
	response, err := http.Post(fmt.Sprint(url, "/", item), "", nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("item %d: %s: %s", item, response.Status, body)
	}
	return err
}

func TestFiberParameterAsLockName(t *testing.T) {
	for kind, newLock := range map[string]func(*pawl.Client, string) pawl.Locker{
		"Mutex":     func(c *pawl.Client, name string) pawl.Locker { return c.Mutex(name) },
		"FairMutex": func(c *pawl.Client, name string) pawl.Locker { return c.FairMutex(name) },
		"RWMutex":   func(c *pawl.Client, name string) pawl.Locker { return c.RWMutex(name) },
		"Semaphore": func(c *pawl.Client, name string) pawl.Locker { return c.Semaphore(name, 1) },
	} {
		t.Run(kind, func(t *testing.T) { sellThroughFiber(t, newLock) })
	}
}

// sellThroughFiber sends 200 requests for three items from eight buyers to two replicas.
func sellThroughFiber(t *testing.T, newLock func(*pawl.Client, string) pawl.Locker) {
	var holders [3]atomic.Int32
	sell := func(item int) error {
		count := holders[item].Add(1)
		defer holders[item].Add(-1)
		if count > 1 {
			return errors.New("VIOLATION: two holders")
		}
		time.Sleep(time.Millisecond)
		return nil
	}

	backend := memlock.New()
	var urls [2]string
	for replica := range urls {
		locks := pawl.New(backend.Share()).With(pawl.Options{Wait: 20 * time.Second}) // less than the TTL
		t.Cleanup(func() { locks.Close() })
		urls[replica] = serveFiber(t, func(c fiber.Ctx) error {
			return newLock(locks, c.Params("item")).Do(c.Context(), func(context.Context) error {
				return sell(fiber.Params[int](c, "item"))
			})
		})
	}

	var buyers sync.WaitGroup
	for buyer := range 8 {
		buyers.Go(func() {
			for i := range 25 {
				if err := buy(urls[buyer%len(urls)], (buyer/4+i)%len(holders)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	buyers.Wait()
}

// token is a lease that consists of its fencing token.
type token int64

func (token) Name() string   { return "hold" }
func (t token) Token() int64 { return int64(t) }
func (token) Err() error     { return nil }

func TestFiberParameterAsResource(t *testing.T) {
	const items = 10
	var gate fence.Gate
	url := serveFiber(t, func(c fiber.Ctx) error { return gate.Claim(c.Params("item"), token(2)) })
	for item := range items {
		if err := buy(url, item); err != nil {
			t.Fatal(err)
		}
	}

	for item := range items {
		if err := gate.Claim(fmt.Sprint(item), token(1)); !errors.Is(err, fence.ErrStale) {
			t.Errorf("VIOLATION: an older token for item %d: got %v, want ErrStale", item, err)
		}
	}
}
