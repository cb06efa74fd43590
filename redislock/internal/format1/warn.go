package format1

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// Detector looks for use of format 1 once, after the first attempt of a driver, and logs a warning if it finds any.
// It is safe for concurrent use.
type Detector struct {
	Layout
	Logger *slog.Logger // nil: slog.Default()

	checked atomic.Bool
}

// Check reports whether format 1 has been used since the last migration, as far as the keys of one name show that. No
// automatic check follows it.
func (d *Detector) Check(ctx context.Context, name string) (bool, error) {
	d.checked.Store(true)
	return d.used(ctx, name, requested)
}

// Wrap returns the place of h, with the check after its attempt if that is still due.
func (d *Detector) Wrap(p driver.Place, h *driver.Hold) driver.Place {
	if d.checked.Load() || d.Lock(h.Kind, h.Name) == "" {
		return p
	}
	return &checkedPlace{p, d, h.Name, min(time.Second, h.TTL/10)}
}

type checkedPlace struct {
	driver.Place
	d       *Detector
	name    string
	timeout time.Duration
}

// Try checks only after the server has responded, so that an outage does not cost a second timeout.
func (p *checkedPlace) Try(ctx context.Context, span int) (driver.Grant, error) {
	g, err := p.Place.Try(ctx, span)
	if err != nil && !errors.Is(err, driver.ErrHeld) {
		return g, err
	}
	first := p.d.checked.CompareAndSwap(false, true)
	if first {
		p.warn(ctx)
	}
	return g, err
}

func (p *checkedPlace) warn(ctx context.Context) {
	timeout := p.timeout
	if deadline, ok := ctx.Deadline(); ok { // the caller must still get its grant in time
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if used, _ := p.d.used(ctx, p.name, automatic); used { // a failed check must not fail the acquisition
		cmp.Or(p.d.Logger, slog.Default()).Warn("redislock: processes that write stored format 1 have used this server, " +
			"and do not exclude this one: stop or upgrade them, and then run pawl migrate with the same URL and prefix")
	}
}
