package roletest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/sqllock/sqltest"
)

// Open opens a driver that is closed when the test ends.
type Open func(url string) driver.Driver

// connections is a meter that counts them.
type connections struct{ atomic.Int32 }

func (c *connections) Connect() func() {
	c.Add(1)
	return func() {}
}

func (*connections) Request() time.Time { return time.Now() }

// readOnlySwitch returns a function that makes a server refuse the writes of new sessions, or accept them.
func readOnlySwitch(t *testing.T, s *sqltest.Server) func(value string) {
	admin, err := s.DB().Conn(t.Context())
	must(t, err)
	set := func(value string) {
		statement := "SET GLOBAL read_only = " + value
		if s.Driver == "pgx" {
			statement = "ALTER ROLE pawl SET default_transaction_read_only = " + value
		}
		_, err := admin.ExecContext(context.Background(), statement)
		must(t, err)
	}
	t.Cleanup(func() {
		set("OFF")
		admin.Close()
	})
	return set
}

// Refusals checks that the callers of a driver share their connections to a read-only server, and that none of them misses
// the return of the primary because of that.
func Refusals(t *testing.T, s *sqltest.Server, open Open) {
	var opened connections
	proxy := testkit.StartProxy(t, s.Addr)
	proxy.Measure(&opened)
	d := open(strings.Replace(s.URL, s.Addr, proxy.Addr, 1))
	locks := pawl.New(d)
	defer locks.Close()
	held := newHold("held")
	must(t, try(t, d, held))
	setReadOnly := readOnlySwitch(t, s)
	demote := func() {
		setReadOnly("ON")
		proxy.Cut()
		testkit.Eventually(t, "a write is refused", func() bool { return namesReadOnly(try(t, d, newHold("refused"))) })
	}

	demote()
	const callers = 20
	before := opened.Load()
	var calls sync.WaitGroup
	for i := range callers {
		calls.Go(func() {
			_, err := locks.With(pawl.Options{Wait: 2 * time.Second}).Mutex(fmt.Sprint(i)).Lock(t.Context())
			if !errors.Is(err, pawl.ErrUnavailable) || !namesReadOnly(err) {
				t.Errorf("%sa read-only server returns %v", testkit.ViolationIf(err == nil), err)
			}
		})
	}
	calls.Wait()
	if n := opened.Load() - before; n > callers {
		t.Errorf("%d calls have opened %d connections", callers, n)
	}

	// Any other write would wait for longer. On a busy machine so may a renewal, which then gets another chance.
	testkit.Eventually(t, "a renewal succeeds just after a refusal", func() bool {
		demote()
		setReadOnly("OFF")
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		return d.Renew(ctx, []driver.Hold{held})[0] == nil
	})

	demote()
	setReadOnly("OFF")
	if err := try(t, d, newHold("first")); err != nil {
		t.Errorf("the first request after the return of the primary: %v", err)
	}
}

func namesReadOnly(err error) bool {
	return strings.Contains(fmt.Sprint(err), "connect to the primary")
}

var holds atomic.Int32

func newHold(name string) driver.Hold {
	id := fmt.Sprint("00000000-0000-4000-8000-000000000000:", holds.Add(1))
	return driver.Hold{Kind: driver.Exclusive, Name: name, ID: id, Permits: 1, TTL: time.Minute}
}

// try makes one attempt to acquire h.
func try(t *testing.T, d driver.Driver, h driver.Hold) error {
	p, err := d.Enter(t.Context(), driver.Request{Hold: h, Notify: func(driver.Signal) {}})
	if err == nil {
		_, err = p.Try(t.Context(), 1)
	}
	return err
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
