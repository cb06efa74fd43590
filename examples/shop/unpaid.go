package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl"
)

// runUnpaidJob cancels overdue orders every minute, until ctx ends. Every replica calls it, and one runs each tick.
func (s *shop) runUnpaidJob(ctx context.Context) error {
	job := s.locks.Schedule("cancel-unpaid", time.Minute).With(pawl.ScheduleOptions{Grace: shutdownGrace})
	return job.Run(ctx, s.cancelUnpaid)
}

// cancelUnpaid cancels the orders that are overdue. The next tick finds those that it fails to cancel.
func (s *shop) cancelUnpaid(ctx context.Context) error {
	buyers, err := s.overdueBuyers(ctx)
	if err != nil {
		return err
	}

	var failures []error
	for _, buyer := range buyers {
		// The buyer may have paid since the query. cancel checks that under the order's lock.
		if err := s.cancel(ctx, buyer); err != nil && !errors.Is(err, errPaid) {
			failures = append(failures, fmt.Errorf("cancel the order of %s: %w", buyer, err))
		}
	}
	return errors.Join(failures...)
}

func (s *shop) overdueBuyers(ctx context.Context) ([]string, error) {
	query := s.db.bind("SELECT buyer FROM orders WHERE state = ? AND pay_by < ? ORDER BY pay_by")
	rows, err := s.db.QueryContext(ctx, query, unpaid, time.Now().Unix())
	if err != nil {
		return nil, err
	}
	defer rows.Close()

	var buyers []string
	for rows.Next() {
		var buyer string
		if err := rows.Scan(&buyer); err != nil {
			return nil, err
		}
		buyers = append(buyers, buyer)
	}
	return buyers, rows.Err()
}
