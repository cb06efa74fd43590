//go:build linux || darwin || freebsd

package filelock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// listener is the caller of a request, who hears what becomes of it until it is over.
type listener struct {
	notify func(driver.Signal)
	expiry *time.Timer // nil: it has no hold yet
}

// listen tells the caller of r what becomes of it from now on, until forget.
func (d *Driver) listen(r driver.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.listeners[r.ID] == nil {
		d.listeners[r.ID] = &listener{notify: r.Notify}
	}
}

// forget ends a listener: nothing is told once it has returned.
func (d *Driver) forget(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.listeners[id]; l != nil && l.expiry != nil {
		l.expiry.Stop()
	}
	delete(d.listeners, id)
	if d.life.Err() != nil {
		d.endPipe()
	}
}

func (d *Driver) tell(id string, s driver.Signal) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.listeners[id]; l != nil {
		l.notify(s)
	}
}

// granted returns the grant for a caller that has got h.
func (d *Driver) granted(h driver.Hold, g driver.Grant) (driver.Grant, error) {
	d.lasts(h, g.TTL)
	if d.life.Err() != nil { // perhaps before lasts, and h has ended with the pipe
		return driver.Grant{}, fmt.Errorf("filelock: the driver was %w", driver.ErrClosed)
	}
	return g, nil
}

// lasts says that h lives for another ttl, unless it is renewed.
func (d *Driver) lasts(h driver.Hold, ttl time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch l := d.listeners[h.ID]; {
	case l == nil:
	case l.expiry == nil:
		l.expiry = time.AfterFunc(ttl, func() { d.expired(h) })
	default:
		l.expiry.Reset(ttl)
	}
}

// expired looks whether h is over, which nobody but its holder could tell.
func (d *Driver) expired(h driver.Hold) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	r, err := d.Inspect(ctx, h.Name)
	i := slices.IndexFunc(r.Holds, func(by driver.HeldBy) bool { return by.ID == h.ID })
	switch {
	case i >= 0:
		d.lasts(h, r.Holds[i].Remaining+time.Millisecond)
	case err == nil:
		d.tell(h.ID, driver.Lost)
		d.forget(h.ID)
	case errors.Is(err, driver.ErrClosed):
		d.forget(h.ID)
	} // Else it is not known. The caller counts the TTL, too.
}
