//go:build linux || darwin || freebsd

package filelock_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
	"github.com/pawl-lock/pawl/internal/tests/testkit"
)

func request(name, id string) driver.Request {
	return driver.Request{
		Hold:   driver.Hold{Kind: driver.Exclusive, Name: name, ID: id, Permits: 1, TTL: time.Minute},
		Notify: func(driver.Signal) {},
	}
}

// try tries once for a name.
func try(d *filelock.Driver, name, id string) error {
	p, err := d.Enter(context.Background(), request(name, id))
	if err == nil {
		_, err = p.Try(context.Background(), 1)
	}
	return err
}

// hold acquires a name that must be free.
func hold(t *testing.T, d *filelock.Driver, name string) driver.Hold {
	t.Helper()
	r := request(name, fmt.Sprintf("%p:1", d))
	p, err := d.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	g, err := p.Try(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	r.Token = g.Token
	return r.Hold
}

// 1. A holds. 2. A cleaner of temporary files takes its pipe. 3. B asks. 4. A dies. 5. B asks.
// Nobody knows in 3 whether A lives, nor in 5: its TTL counts.
func TestMissingPipeIsNoDeath(t *testing.T) {
	dir := t.TempDir()
	a, b := open(t, dir), open(t, dir)
	defer b.Close()
	hold(t, a, "x")
	if err := os.Remove(a.Name()); err != nil {
		t.Fatal(err)
	}
	if err := try(b, "x", "b:1"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("VIOLATION: while the holder lives: %v, want ErrHeld", err)
	}
	a.Die()
	if err := try(b, "x", "b:2"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("VIOLATION: after the holder's death: %v, want ErrHeld", err)
	}
}

// 1. A holds. 2. B waits. 3. B's pipe is deleted. 4. A releases, and cannot call B.
// So B is notified in its next refusal to look by itself.
func TestWaiterWithoutPipePolls(t *testing.T) {
	dir := t.TempDir()
	a, b := open(t, dir), open(t, dir)
	defer a.Close()
	defer b.Close()
	hold(t, a, "x")
	r := request("x", "b:1")
	r.Wait = true
	p, err := b.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	for _, again := range []time.Duration{0, time.Second} {
		_, err = p.Try(t.Context(), 1)
		if held, ok := errors.AsType[*driver.HeldError](err); !ok || held.Again != again {
			t.Errorf("%s%v (%+v), want to be told to look after %v", testkit.ViolationIf(err == nil), err, held, again)
		}
		os.Remove(b.Name())
	}
}

// 1. A holds. 2. Somebody deletes or replaces the directory, or its lock file. 3. B opens what is there now, and takes
// the lock. A's backend is gone: A must hear that it holds nothing, and must not go on in a directory that nobody else
// sees.
func TestReplacedDirectory(t *testing.T) {
	for what, replace := range map[string]func(dir string) error{
		"directory": func(dir string) error { return os.Rename(dir, dir+"-old") },
		"door":      func(dir string) error { return os.Remove(filepath.Join(dir, "door")) },
	} {
		dir := filepath.Join(t.TempDir(), "locks")
		a := open(t, dir)
		h := hold(t, a, "x")
		if err := replace(dir); err != nil {
			t.Fatal(err)
		}
		b := open(t, dir)
		hold(t, b, "y")
		if err := a.Renew(t.Context(), []driver.Hold{h})[0]; !errors.Is(err, driver.ErrNotHeld) {
			t.Errorf("VIOLATION: %s: the renewal says %v, want ErrNotHeld", what, err)
		}
		err := try(a, "z", "a:2")
		if !errors.Is(err, driver.ErrNotDone) ||
			!strings.Contains(err.Error(), "deleted or replaced while it was in use") {
			t.Errorf("%s: a new request says %v", what, err)
		}
		a.Close()
		b.Close()
	}
}

// A cleaner deletes the lock file while a process still runs. The new lock file must keep the token floor as the old did.
func TestTokensAfterADeletedLockFile(t *testing.T) {
	dir := t.TempDir()
	a := open(t, dir)
	defer a.Close()
	hold(t, a, "x")
	if err := os.Remove(filepath.Join(dir, "door")); err != nil {
		t.Fatal(err)
	}
	b := open(t, dir)
	defer b.Close()
	h := hold(t, b, "y")
	last := h.Token + (5 * time.Minute).Microseconds() // ahead of the clock, as if that had been set back
	if err := errors.Join(b.Raise(t.Context(), h, last), b.Release(t.Context(), h, driver.End{})); err != nil {
		t.Fatal(err)
	}
	if next := hold(t, b, "y").Token; next <= last {
		t.Errorf("VIOLATION: token %d follows %d", next, last)
	}
}

// 1. A writes a record and is killed: before its first byte, before the 32 bytes that point to a new text, or in the
// middle of that text. 2. B reads what was there before.
func TestKilledWriter(t *testing.T) {
	dir := t.TempDir()
	a := open(t, dir)
	defer a.Close()
	file := filepath.Join(dir, "lock-x")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h := hold(t, a, "x") // an empty file is no record
	// Nor is a first text without the head that points to it.
	if err := os.WriteFile(filepath.Join(dir, "lock-y"), append(make([]byte, 32), `{"name":`...), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := try(a, "y", "a:3"); err != nil {
		t.Errorf("after the maker of the record was killed: %v", err)
	}
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, append(bytes.Clone(whole), `{"name":"eA==","ki`...), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := try(a, "x", "a:2"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("VIOLATION: with half a text behind the old one: %v, want ErrHeld", err)
	}
	if err := a.Release(t.Context(), h, driver.End{}); err != nil {
		t.Error(err)
	}
}

// 1. Tokens were given out, a minimum hold stands, A holds. 2. The power fails: what was not flushed is lost or torn,
// and the clock may be set back. 3. The machine starts. Then A's hold is over, the minimum hold is not, and the next
// token is larger than any before.
func TestPowerLoss(t *testing.T) {
	dir := t.TempDir()
	a := open(t, dir)
	last := hold(t, a, "x").Token
	kept := hold(t, a, "kept")
	if err := a.Release(t.Context(), kept, driver.End{Keep: time.Hour}); err != nil {
		t.Fatal(err)
	}
	hold(t, a, "torn")
	a.Die()
	lockFile, err := os.ReadFile(filepath.Join(dir, "door"))
	if err != nil {
		t.Fatal(err)
	}
	f := strings.Fields(string(lockFile))
	lost := fmt.Sprintf("%020d %s %s\n", 0, f[1], "another-boot")
	err = errors.Join(os.WriteFile(filepath.Join(dir, "door"), []byte(lost), 0o600),
		os.WriteFile(filepath.Join(dir, "lock-torn"), make([]byte, 400), 0o600))
	if err != nil {
		t.Fatal(err)
	}

	b := open(t, dir)
	defer b.Close()
	for _, name := range []string{"x", "torn", "new"} {
		if h := hold(t, b, name); h.Token <= last+int64(time.Minute/time.Microsecond) {
			t.Errorf("VIOLATION: %s: token %d after %d, want one beyond what a power loss could have lost", name,
				h.Token, last)
		}
	}
	if err := try(b, "kept", "b:9"); !errors.Is(err, driver.ErrHeld) {
		t.Errorf("VIOLATION: the name with a minimum hold: %v, want ErrHeld", err)
	}
	if pipes := files(t, dir, "pipe-*"); len(pipes) != 1 {
		t.Errorf("pipes %q are left, want one", pipes)
	}
}

func files(t *testing.T, dir, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// Whoever ends a driver clears away what the killed have left, of whatever name.
func TestNothingIsLeft(t *testing.T) {
	dir := t.TempDir()
	last := open(t, dir)
	hold(t, last, "mine")
	for i := range 40 {
		d := open(t, dir)
		hold(t, d, fmt.Sprint("name", i))
		hold(t, d, fmt.Sprint("Another ", i))
		d.Die()
	}
	if n := len(files(t, dir, "*")); n != 1+2+80+40 {
		t.Errorf("%d files before", n)
	}
	if err := last.Release(t.Context(), driver.Hold{Kind: driver.Exclusive, Name: "mine",
		ID: fmt.Sprintf("%p:1", last)}, driver.End{}); err != nil {
		t.Error(err)
	}
	last.Close()
	if left := files(t, dir, "*"); len(left) != 1 {
		t.Errorf("%q are left, want the lock file", left)
	}
}

// Names that are used once (an order, a file, a day) leave nothing behind, however many they are.
func TestNamesUsedOnce(t *testing.T) {
	dir := t.TempDir()
	const processes, names = 20, 250
	for p := range processes {
		d := open(t, dir)
		for n := range names {
			h := hold(t, d, fmt.Sprintf("order %d of %d", n, p))
			if err := d.Release(t.Context(), h, driver.End{}); err != nil {
				t.Fatal(err)
			}
		}
		d.Close()
	}
	if left := files(t, dir, "*"); len(left) != 1 {
		t.Errorf("%d files are left of %d names, want the lock file: %q", len(left), processes*names,
			left[:min(5, len(left))])
	}
}

// Anybody who shares the directory can write to a pipe.
func TestMalformedNotifications(t *testing.T) {
	dir := t.TempDir()
	a, b := open(t, dir), open(t, dir)
	defer a.Close()
	defer b.Close()
	h := hold(t, a, "x")
	r := request("x", "b:1")
	r.Wait = true
	told := make(chan driver.Signal, 100)
	r.Notify = func(s driver.Signal) { told <- s }
	p, err := b.Enter(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Try(t.Context(), 1); !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("%sgot %v, want ErrHeld", testkit.ViolationIf(err == nil), err)
	}
	f, err := os.OpenFile(b.Name(), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	f.WriteString("\n\n \x00 1 2 3 4\nb:1 99 x\nb:1\n" + strings.Repeat("b:1 1 1 ", 3000) + "\n")
	if err := a.Release(t.Context(), h, driver.End{}); err != nil {
		t.Fatal(err)
	}
	select {
	case <-told:
	case <-time.After(20 * time.Second):
		t.Error("the waiter hears nothing any more")
	}
}

// A crowd that waits costs a few steps for each of them, also when holders die: nobody wakes everybody, and nobody
// wakes others without need.
func TestCrowdCountsSteps(t *testing.T) {
	dir := t.TempDir()
	const crowd = 60
	var steps atomic.Int32
	var wg sync.WaitGroup
	first := open(t, dir)
	hold(t, first, "x")
	var lined sync.WaitGroup
	for i := range crowd {
		lined.Add(1)
		wg.Go(func() {
			d := open(t, dir)
			r := request("x", fmt.Sprintf("crowd:%d", i))
			r.Wait = true
			told := make(chan struct{}, 1)
			r.Notify = func(driver.Signal) {
				select {
				case told <- struct{}{}:
				default:
				}
			}
			p, err := d.Enter(context.Background(), r)
			for once := sync.OnceFunc(lined.Done); err == nil; once() {
				steps.Add(1)
				if _, err = p.Try(context.Background(), 1); err == nil {
					break
				}
				if !errors.Is(err, driver.ErrHeld) {
					t.Error(err)
				}
				err = nil
				once()
				select {
				case <-told:
				case <-time.After(30 * time.Second):
					t.Error("nobody calls")
					return
				}
			}
			if i%2 == 0 { // killed while it holds
				d.Die()
				return
			}
			if err := d.Release(context.Background(), r.Hold, driver.End{}); err != nil {
				t.Error(err)
			}
			d.Close()
		})
	}
	lined.Wait()
	first.Die()
	wg.Wait()
	if n := steps.Load(); n > 5*crowd {
		t.Errorf("%d steps for %d in the queue", n, crowd)
	} else {
		t.Logf("%d steps for %d in line", n, crowd)
	}
}

// 1. A crowd, or a process that is stopped in its step, keeps the lock file for longer than a TTL. 2. It opens. Who
// waits for a lock has waited for others, and not for a backend that has failed.
func TestLongQueueForTheLockFile(t *testing.T) {
	dir := t.TempDir()
	c := pawl.New(open(t, dir)).With(pawl.Options{TTL: time.Second})
	defer c.Close()
	lockFile, err := os.Open(filepath.Join(dir, "door"))
	if err != nil {
		t.Fatal(err)
	}
	defer lockFile.Close()
	fd := int(lockFile.Fd())
	if err := syscall.Flock(fd, syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(4*time.Second, func() { syscall.Flock(fd, syscall.LOCK_UN) })
	l, err := c.Mutex("x").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Unlock(); err != nil {
		t.Error(err)
	}
}
