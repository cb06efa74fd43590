package seckill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/cmd/pawl/internal/loadworker"
	"github.com/pawl-lock/pawl/internal/callctx"
)

// config is what the parent tells a server. It is sent over a pipe, since the backend's URL may carry a password.
type config struct {
	Server   int      // 1, 2, …
	Strategy string   // by name
	Database dbConfig // of the shop
	Backend  string   // URL of the backend
	Prefix   string   // of lock names
	Lock     string   // name of the lock
	Pauses   []int    // the stock levels at which to ask for a pause
}

// serve is the main function of a server process. It handles requests until in ends.
func serve(in io.Reader, out io.Writer) error {
	conn := loadworker.NewConn(in, out)
	var cfg config
	if err := conn.Receive(&cfg); err != nil {
		return errors.Join(errors.New("a server of the shop is started by its parent"), err)
	}
	ctx, stop := context.WithCancel(callctx.ForWrite(context.Background()))
	defer stop()
	shop, sell, closeShop, err := openShop(ctx, cfg)
	if err != nil {
		return err
	}
	defer closeShop()
	var serving sync.WaitGroup
	defer func() { stop(); serving.Wait() }()

	h := &handler{shop: shop, sell: sell, conn: conn, slots: make(chan struct{}, workers),
		resumed: make(chan struct{}, 1)}
	shop.pause = h.pause
	conn.Send(reply{}) // it is ready
	for {
		var r request
		switch err := conn.Receive(&r); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case r.Buyer == 0:
			h.resumed <- struct{}{}
		case shop.closed.Load():
			conn.Send(reply{Slot: r.Slot, Outcome: soldOut})
		default:
			serving.Go(func() { h.serve(ctx, r) })
		}
	}
}

// openShop opens what the strategy needs. closeShop closes it.
func openShop(ctx context.Context, cfg config) (_ *shop, _ sellFunc, closeShop func(), err error) {
	st, ok := findStrategy(cfg.Strategy)
	if !ok {
		return nil, nil, nil, fmt.Errorf("unknown strategy %q", cfg.Strategy)
	}
	s := &shop{cfg: cfg, parts: st.parts}
	if s.db, err = openShopDB(cfg.Database); err != nil {
		return nil, nil, nil, fmt.Errorf("open the shop's database: %w", err)
	}
	closeLocks := func() {}
	switch {
	case !st.backend:
	case st.naive:
		if s.naive, err = openNaive(cfg.Backend, cfg.Prefix+cfg.Lock, s.db); err == nil {
			closeLocks = s.naive.close
		}
	default:
		at := cfg.Backend
		if st.pauses {
			at = shortSession(at)
		}
		d, failed := openBackend(ctx, at, cfg.Prefix, s.db)
		if err = failed; err == nil {
			// Discard the log: some strategies lose leases on purpose.
			s.locks = pawl.New(d).With(pawl.Options{Logger: slog.New(slog.DiscardHandler)})
			closeLocks = func() { s.locks.Close() }
		}
	}
	if err != nil {
		s.db.close()
		return nil, nil, nil, fmt.Errorf("open the backend: %w", err)
	}
	return s, st.sell(s), func() { closeLocks(); s.db.close() }, nil
}

// handler serves the buyers of one server, a few at a time.
type handler struct {
	shop    *shop
	sell    sellFunc
	conn    *loadworker.Conn
	slots   chan struct{} // limits concurrent requests
	pausing sync.RWMutex  // read-locked by each request, write-locked by the one that is paused
	resumed chan struct{}
}

func (h *handler) serve(ctx context.Context, r request) {
	h.slots <- struct{}{}
	defer func() { <-h.slots }()
	h.pausing.RLock()
	defer h.pausing.RUnlock()
	a := reply{Slot: r.Slot, Outcome: soldOut}
	if !h.shop.closed.Load() {
		var err error
		if a.Outcome, err = h.sell(ctx, r.Buyer); err != nil {
			a.Err = err.Error()
		}
	}
	h.conn.Send(a)
}

// pause asks the parent to pause this process if left is one of the configured levels, and returns when it has resumed.
// The other requests finish first: a process that is paused inside a SQLite write would block all other writers.
func (h *handler) pause(ctx context.Context, left int) {
	if !slices.Contains(h.shop.cfg.Pauses, left) {
		return
	}
	h.pausing.RUnlock()
	defer h.pausing.RLock()
	h.pausing.Lock()
	defer h.pausing.Unlock()
	h.conn.Send(reply{Left: left})
	select {
	case <-h.resumed:
	case <-ctx.Done(): // the parent is gone
	}
}
