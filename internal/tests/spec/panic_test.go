package spec

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
	"github.com/pawl-lock/pawl/memlock"
)

const bug = "a bug of the program"

func panicWithBug() { panic(bug) }

// recovered calls f as net/http calls a handler, and returns the value of its panic.
func recovered(f func()) (value any) {
	defer func() { value = recover() }()
	f()
	return nil
}

// panicsBelow is a context that panics when the named function of package pawl uses it.
type panicsBelow struct {
	context.Context
	function string
}

func (c panicsBelow) check() {
	if strings.Contains(string(debug.Stack()), ")."+c.function+"(") {
		panicWithBug()
	}
}

func (c panicsBelow) Err() error {
	c.check()
	return c.Context.Err()
}

func (c panicsBelow) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

// mutexThatPanicsIn returns a mutex whose driver panics in a method.
func mutexThatPanicsIn(method string) *pawl.Mutex {
	return pawl.New(testkit.WithFault(memlock.New(), func(ctx context.Context, c testkit.Call) error {
		if c.Method == method {
			panicWithBug()
		}
		return c.Send(ctx)
	})).Mutex("x")
}

func TestPanicInsideTheClientEndsTheProcess(t *testing.T) {
	ctx := context.Background()
	sound := func() *pawl.Mutex { return pawl.New(memlock.New()).Mutex("x") }
	waitToReenter := func(panicsIn string) {
		m := sound()
		m.Do(ctx, func(ctx context.Context) error {
			m.Lock(ctx)
			m.Lock(panicsBelow{ctx, panicsIn})
			return nil
		})
	}

	for name, call := range map[string]func(){
		"driver in Lock":    func() { mutexThatPanicsIn("Try").Lock(ctx) },
		"driver in TryLock": func() { mutexThatPanicsIn("Try").TryLock(ctx) },
		"driver in Unlock": func() {
			l, _ := mutexThatPanicsIn("Release").Lock(ctx)
			l.Unlock()
		},
		"driver after a panic of the work": func() {
			mutexThatPanicsIn("Release").Do(ctx, func(context.Context) error { panic("of the work") })
		},
		"context after the response":            func() { sound().Lock(panicsBelow{ctx, "handleOutcome"}) },
		"context in re-entry with the mutex":    func() { waitToReenter("tryReenterLocked") },
		"context in re-entry without the mutex": func() { waitToReenter("sleep") },
	} {
		t.Run(name, func(t *testing.T) {
			if os.Getenv("PAWL_TEST_PANIC") != "" {
				recovered(call)
				return
			}

			child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=1m")
			child.Env = append(os.Environ(), "PAWL_TEST_PANIC=1")
			out, err := child.CombinedOutput()
			if err == nil {
				t.Fatal("VIOLATION: the process has continued")
			}
			for _, part := range []string{"cannot continue after a panic: " + bug, "panicWithBug("} {
				if !strings.Contains(string(out), part) {
					t.Errorf("the output lacks %q:\n%s", part, out)
				}
			}
		})
	}
}

// panickingWriter counts its calls.
type panickingWriter struct{ calls atomic.Int64 }

func (w *panickingWriter) Write([]byte) (int, error) {
	w.calls.Add(1)
	panic(bug)
}

func TestOtherPanicsLeaveTheClientWorking(t *testing.T) {
	const nilPointer, none = "nil pointer dereference", "<nil>"
	ctx := context.Background()
	var noContext context.Context
	works := func(context.Context) error { return nil }
	panics := func(context.Context) error { panic(bug) }
	hooks := pawl.Options{
		OnEvent: func(pawl.Event) { panic(bug) },
		Trace:   func(context.Context, pawl.Event) context.Context { panic(bug) },
	}

	for name, c := range map[string]struct {
		call func(*pawl.Client)
		want string // what the caller recovers
		logs bool   // the logger is called, and panics too
	}{
		"Do": {want: bug, call: func(c *pawl.Client) { c.Mutex("x").Do(ctx, panics) }},
		"re-entered Do": {want: bug, call: func(c *pawl.Client) {
			c.Mutex("x").Do(ctx, func(ctx context.Context) error { return c.Mutex("x").Do(ctx, panics) })
		}},
		"Do with hooks": {want: bug, logs: true, call: func(c *pawl.Client) { c.With(hooks).Mutex("x").Do(ctx, panics) }},
		"deferred Unlock": {want: bug, call: func(c *pawl.Client) {
			l, _ := c.Mutex("x").Lock(ctx)
			defer l.Unlock()
			panic(bug)
		}},
		"Once": {want: bug, call: func(c *pawl.Client) {
			pawl.Once(ctx, c, "x", time.Hour, func(context.Context) (int, error) { panic(bug) })
		}},
		"job": {want: none, logs: true, call: func(c *pawl.Client) {
			ctx, stop := context.WithTimeout(ctx, 90*time.Second)
			defer stop()
			c.Schedule("x", time.Minute).Run(ctx, panics)
		}},
		"hooks": {want: none, logs: true, call: func(c *pawl.Client) { c.With(hooks).Mutex("x").Do(ctx, works) }},

		"nil context in Lock":    {want: nilPointer, call: func(c *pawl.Client) { c.Mutex("x").Lock(noContext) }},
		"nil context in TryLock": {want: nilPointer, call: func(c *pawl.Client) { c.Mutex("x").TryLock(noContext) }},
		"nil function":           {want: nilPointer, call: func(c *pawl.Client) { c.Mutex("x").Do(ctx, nil) }},
		"zero Client":            {want: nilPointer, call: func(*pawl.Client) { new(pawl.Client).Mutex("x").Lock(ctx) }},
		"zero Lease":             {want: nilPointer, call: func(*pawl.Client) { new(pawl.Lease).Unlock() }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log panickingWriter
				locks := pawl.New(memlock.New()).With(pawl.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
				defer locks.Close()
				other, err := locks.Mutex("other").Lock(ctx)
				want(t, "Lock", err, nil)

				got := fmt.Sprint(recovered(func() { c.call(locks) }))
				if !strings.Contains(got, c.want) {
					t.Errorf("recovered %s, want %s", got, c.want)
				}

				want(t, "the next call", locks.Mutex("x").TryDo(ctx, works), nil)
				time.Sleep(3 * pawl.DefaultTTL)
				want(t, "the other lease", other.Unlock(), nil)
				want(t, "the logger was called", log.calls.Load() > 0, c.logs)
			})
		})
	}
}
