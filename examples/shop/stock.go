package main

import (
	"context"
	"database/sql"
	"sync/atomic"
	"time"
)

const (
	readEvery   = 50 * time.Millisecond
	readTimeout = 3 * time.Second
)

// stockReader reads the stock at a fixed rate, and all buyers who have arrived since the last read share the result.
//
// A "sold out" flag would save that short wait, but it can be outdated. After a cancellation, a buyer could get the
// phone from one replica, and then "sold out" from another. A read that begins after the request has arrived is never
// outdated in that way, so the replicas need not notify each other.
type stockReader struct {
	db      database
	pending atomic.Pointer[snapshot] // of the read that has not yet begun
}

// snapshot is the result of one read. Its other fields are set when done is closed.
type snapshot struct {
	done   chan struct{}
	err    error
	left   int
	states map[string]string // of all orders by buyer, if left is 0
	sale   *sale             // if left is not 0
}

func newStockReader(db database) *stockReader {
	r := &stockReader{db: db}
	r.pending.Store(&snapshot{done: make(chan struct{})})
	return r
}

// next waits for a read that begins after the call.
func (r *stockReader) next(ctx context.Context) (*snapshot, error) {
	snap := r.pending.Load()
	select {
	case <-snap.done:
		return snap, snap.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// run reads the stock until ctx ends.
func (r *stockReader) run(ctx context.Context) {
	current := newSale()
	for tick := time.Tick(readEvery); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}

		snap := r.pending.Swap(&snapshot{done: make(chan struct{})})
		snap.left, snap.states, snap.err = r.read(ctx)
		switch {
		case snap.err != nil:
		case snap.left == 0:
			current.end()
		case current.ended(): // A phone was restocked.
			current = newSale()
		}
		snap.sale = current
		close(snap.done)
	}
}

// read returns the stock, and the orders if it is 0. It uses one statement, so that both are from the same moment.
func (r *stockReader) read(ctx context.Context) (left int, states map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	rows, err := r.db.QueryContext(ctx, "SELECT n, buyer, state FROM stock LEFT JOIN orders ON n = 0 WHERE item = 'phone'")
	if err != nil {
		return 0, nil, err
	}
	defer rows.Close()

	states = make(map[string]string)
	for rows.Next() {
		var buyer, state sql.NullString
		if err := rows.Scan(&left, &buyer, &state); err != nil {
			return 0, nil, err
		}
		if buyer.Valid {
			states[buyer.String] = state.String
		}
	}
	return left, states, rows.Err()
}

// orderOf returns the buyer's order in a shop that is sold out, or errSoldOut.
func (s *snapshot) orderOf(buyer string) (order, error) {
	state, ok := s.states[buyer]
	if !ok {
		return order{}, errSoldOut
	}
	return order{Buyer: buyer, State: state}, nil
}

// sale lasts until this replica finds the stock empty. Its end only interrupts the buyers who wait for the lock. They
// then use the next snapshot, so an end that races with a restock does no harm.
type sale struct {
	ctx context.Context
	end context.CancelFunc
}

func newSale() *sale {
	ctx, end := context.WithCancel(context.Background())
	return &sale{ctx: ctx, end: end}
}

func (s *sale) ended() bool { return s.ctx.Err() != nil }
