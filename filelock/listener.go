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

// listener receives the signals for one request, until it ends.
type listener struct {
	hold   driver.Hold
	notify func(driver.Signal)
	expiry *time.Timer // nil: it has no hold yet
}

// listen passes the signals for r to its Notify, until unlisten.
func (d *Driver) listen(r driver.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.listeners[r.ID] == nil {
		d.listeners[r.ID] = &listener{hold: r.Hold, notify: r.Notify}
	}
}

// unlisten removes a listener. It is not notified once unlisten has returned.
func (d *Driver) unlisten(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.listeners[id]; l != nil && l.expiry != nil {
		l.expiry.Stop()
	}
	delete(d.listeners, id)
	if d.life.Err() != nil {
		d.closePipeLocked()
	}
}

// forgetEndedHolds removes the listeners of the holds that another driver has released or attached. Those no longer
// depend on this driver's FIFO.
func (d *Driver) forgetEndedHolds() {
	var holds []driver.Hold
	d.mu.Lock()
	for _, l := range d.listeners {
		if l.expiry != nil {
			holds = append(holds, driver.Hold{Name: l.hold.Name, ID: l.hold.ID})
		}
	}
	d.mu.Unlock()
	for _, h := range holds {
		r, err := d.peekRecord(fileOf(d.prefix + h.Name))
		if err != nil {
			continue
		}
		if stored := r.Find(h); stored == nil || stored.Process != d.process {
			d.unlisten(h.ID)
		}
	}
}

func (d *Driver) notify(id string, s driver.Signal) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if l := d.listeners[id]; l != nil {
		l.notify(s)
	}
}

// granted starts the expiry timer of a new hold, and returns its grant.
func (d *Driver) granted(h driver.Hold, g driver.Grant) (driver.Grant, error) {
	d.extendExpiry(h, g.TTL)
	if d.life.Err() != nil { // Close may have closed the FIFO, which ends h
		return driver.Grant{}, fmt.Errorf("filelock: the driver was %w", driver.ErrClosed)
	}
	return g, nil
}

// extendExpiry records that h expires after ttl, unless it is renewed.
func (d *Driver) extendExpiry(h driver.Hold, ttl time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch l := d.listeners[h.ID]; {
	case l == nil:
	case l.expiry == nil:
		l.expiry = time.AfterFunc(ttl, func() { d.checkExpiry(h) })
	default:
		l.expiry.Reset(ttl)
	}
}

// checkExpiry reports the loss of h if it has expired. No other process would.
func (d *Driver) checkExpiry(h driver.Hold) {
	ctx, cancel := context.WithTimeout(context.Background(), backgroundTimeout)
	defer cancel()
	r, err := d.Inspect(ctx, h.Name)
	i := slices.IndexFunc(r.Holds, func(by driver.HeldBy) bool { return by.ID == h.ID })
	switch {
	case i >= 0:
		d.extendExpiry(h, r.Holds[i].Remaining+time.Millisecond)
	case err == nil:
		d.notify(h.ID, driver.Lost)
		d.unlisten(h.ID)
	case errors.Is(err, driver.ErrClosed):
		d.unlisten(h.ID)
	} // Otherwise it is not known, and the client counts the TTL too.
}
