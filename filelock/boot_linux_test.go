package filelock_test

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/filelock"
)

// LXC and systemd-nspawn mount a random boot ID over the kernel's. A process that reads another ID than the one in the
// lock file must not conclude that the machine rebooted and discard the holds.
func TestContainerWithOwnBootID(t *testing.T) {
	for name, after := range map[string]func(*filelock.Driver, driver.Hold) error{
		"holder is running": func(*filelock.Driver, driver.Hold) error { return nil },
		"holder's FIFO was deleted": func(d *filelock.Driver, _ driver.Hold) error {
			return os.Remove(d.Name())
		},
		"holder closed its driver": func(d *filelock.Driver, _ driver.Hold) error { return d.Close() },
		"hold is detached and its process has exited": func(d *filelock.Driver, h driver.Hold) error {
			defer d.Die()
			return d.Detach(t.Context(), h)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			host, container := open(t, dir), open(t, dir)
			defer host.Close()
			defer container.Close()
			container.SetBootID("00000000-1111-4222-8333-444444444444")
			if err := after(host, hold(t, host, "backup")); err != nil {
				t.Fatal(err)
			}
			if err := try(container, "backup", "container:1"); !errors.Is(err, driver.ErrHeld) {
				t.Errorf("VIOLATION: the container's attempt on the host's lock returned %v, want ErrHeld", err)
			}
			hold(t, container, "report")
			second := open(t, dir)
			defer second.Close()
			for _, name := range []string{"backup", "report"} {
				if err := try(second, name, "host:2"); !errors.Is(err, driver.ErrHeld) {
					t.Errorf("VIOLATION: a second host process's attempt on %q returned %v, want ErrHeld", name, err)
				}
			}
		})
	}
}

// Short-lived processes of two containers take turns, so each finds another boot ID and nobody running.
func TestAlternatingBootIDs(t *testing.T) {
	dir := t.TempDir()
	future := `{"name":"eA==","holds":"version 3"}`
	err := os.WriteFile(dir+"/lock-future", fmt.Appendf(nil, "%015d %015d\n%s", 32, len(future), future), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	var last int64
	for i := range 10 {
		d := open(t, dir)
		d.SetBootID(fmt.Sprint("container-", i%2))
		h := hold(t, d, "job")
		if h.Token <= last {
			t.Errorf("VIOLATION: token %d after %d", h.Token, last)
		}
		last = h.Token
		if err := try(d, "future", "a:1"); err == nil {
			t.Fatal("VIOLATION: a record in an unknown format was taken for free")
		}
		if err := errors.Join(d.Release(t.Context(), h, driver.End{}), d.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if ahead := time.Until(time.UnixMicro(last)); ahead > 10*time.Minute || len(files(t, dir, "lock-job")) > 0 {
		t.Errorf("tokens are %v ahead of the clock, and these files are left: %q", ahead, files(t, dir, "*"))
	}
}

func TestRaiseAffectsOneNameAfterAReboot(t *testing.T) {
	dir := t.TempDir()
	before := open(t, dir)
	before.SetBootID("00000000-0000-4000-8000-000000000000")
	raised := time.Now().AddDate(1, 0, 0).UnixMicro()
	if err := before.Raise(t.Context(), hold(t, before, "raised"), raised); err != nil {
		t.Fatal(err)
	}
	before.Die()

	after := open(t, dir)
	defer after.Close()
	if token := hold(t, after, "raised").Token; token <= raised {
		t.Errorf("VIOLATION: token %d after %d", token, raised)
	}
	if ahead := time.Until(time.UnixMicro(hold(t, after, "other").Token)); ahead > 24*time.Hour {
		t.Errorf("the token of another name is %v ahead of the clock", ahead)
	}
}
