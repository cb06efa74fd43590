package callbacks

import (
	"context"
	"database/sql"
	"net/http"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/fence"
)

func work(context.Context) error { return nil }

type service struct {
	m           *pawl.Mutex
	db, replica *sql.DB
}

func (s *service) handle(r *http.Request) error {
	return s.m.Do(r.Context(), func(context.Context) error {
		return work(r.Context()) // want `outer-context`
	})
}

func (s *service) sell(ctx context.Context) error {
	return fence.Do(ctx, s.db, s.m, func(ctx context.Context, tx *sql.Tx) error {
		s.replica.QueryRowContext(ctx, "SELECT 1")
		s.db.Stats()
		_, err := s.db.ExecContext(ctx, "UPDATE stock SET n = n - 1") // want `outer-pool`
		return err
	})
}

func (s *service) outlivesTheLock(outer context.Context) error {
	return s.m.TryDo(outer, func(ctx context.Context) error {
		go work(outer)
		defer work(outer)
		work(context.WithoutCancel(outer))
		return work(ctx)
	})
}

func (s *service) waitsOnTheOuterContext(ctx context.Context) error {
	return s.m.Do(ctx, func(context.Context) error {
		<-ctx.Done() // want `outer-context`
		return nil
	})
}

func (s *service) tellsShutdownFromLoss(outer context.Context) error {
	return s.m.Do(outer, func(ctx context.Context) error {
		<-ctx.Done()
		return outer.Err()
	})
}

func (s *service) usesTheParent(ctx context.Context) error {
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	return s.m.Do(wait, func(context.Context) error { return work(ctx) }) // want `outer-context`
}

func (s *service) passesThePool(ctx context.Context, debit func(*sql.DB) error) error {
	return fence.Do(ctx, s.db, s.m, func(context.Context, *sql.Tx) error { return debit(s.db) }) // want `outer-pool`
}

func (s *service) passesBoth(ctx context.Context, debit func(*sql.DB, *sql.Tx) error) error {
	return fence.Do(ctx, s.db, s.m, func(_ context.Context, tx *sql.Tx) error { return debit(s.db, tx) })
}
