package cli

import (
	"context"
	"errors"
	"iter"

	"github.com/pawl-lock/pawl/driver"
)

// later is a store that is connected to when it is first asked, and again until that works. It only shows holds, and
// ends them.
type later struct {
	g    *globals
	url  string
	busy chan struct{} // has a token while somebody connects or looks whether it is done
	d    driver.Driver
}

func (l *later) get(ctx context.Context) (driver.Driver, driver.Inspector, error) {
	select {
	case l.busy <- struct{}{}:
		defer func() { <-l.busy }()
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	if l.d == nil {
		d, err := l.g.open(ctx, l.url)
		if err != nil {
			return nil, nil, err
		}
		l.d = d
	}
	in, ok := l.d.(driver.Inspector)
	if !ok {
		return nil, nil, errors.ErrUnsupported
	}
	return l.d, in, nil
}

func (l *later) Inspect(ctx context.Context, name string) (driver.Record, error) {
	_, in, err := l.get(ctx)
	if err != nil {
		return driver.Record{}, err
	}
	return in.Inspect(ctx, name)
}

func (l *later) List(ctx context.Context, prefix string) iter.Seq2[driver.Record, error] {
	_, in, err := l.get(ctx)
	if err != nil {
		return func(yield func(driver.Record, error) bool) { yield(driver.Record{}, err) }
	}
	return in.List(ctx, prefix)
}

func (l *later) Release(ctx context.Context, h driver.Hold, e driver.End) error {
	d, _, err := l.get(ctx)
	if err != nil {
		return err
	}
	return d.Release(ctx, h, e)
}

func (l *later) Close() error {
	l.busy <- struct{}{}
	defer func() { <-l.busy }()
	if l.d == nil {
		return nil
	}
	return l.d.Close()
}

func (l *later) Enter(context.Context, driver.Request) (driver.Place, error) {
	return nil, errors.ErrUnsupported
}

func (l *later) Renew(_ context.Context, hs []driver.Hold) []error {
	return make([]error, len(hs)) // there are none
}
