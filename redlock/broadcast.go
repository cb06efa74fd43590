package redlock

import (
	"context"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/driverkit"
)

// response is what one member returned for a broadcast.
type response[T any] struct {
	from  *member
	value T
}

// broadcast sends a request to all members at once, each with its own timeout. It serves the operations that do not
// belong to one claim's coordinator: batched renewals and attaching.
func broadcast[T any](d *Driver, timeout time.Duration, request func(context.Context, *member) T) <-chan response[T] {
	return eachMember(d, func(m *member) T {
		ctx, cancel := context.WithTimeout(d.base, timeout)
		defer cancel()
		return request(ctx, m)
	})
}

// eachMember calls f for all members at once. f must end soon after Driver.base does.
func eachMember[T any](d *Driver, f func(*member) T) <-chan response[T] {
	responses := make(chan response[T], len(d.members))
	for _, m := range d.members {
		d.tasks.Go(func() { responses <- response[T]{m, f(m)} })
	}
	return responses
}

// stragglers says what gather does about the members that have not responded when it has enough responses.
type stragglers uint8

const (
	ignoreStragglers stragglers = iota
	awaitStragglers             // for as long again as the others took
)

// gather passes responses to add until it has enough, all members have responded, ctx ends or the driver is closed.
func gather[T any](ctx context.Context, d *Driver, responses <-chan response[T], rest stragglers,
	add func(*member, T) (enough bool)) error {
	began := driver.Now()
	var late <-chan time.Time
	for range d.members {
		select {
		case r := <-responses:
			enough := add(r.from, r.value)
			if !enough || late != nil {
				continue
			}
			if rest == ignoreStragglers {
				return nil
			}
			late = time.After(max(driver.Now().Sub(began), time.Millisecond))
		case <-late:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("redlock: %w", context.Cause(ctx))
		case <-d.life.Done():
			return driverkit.ErrInterrupted
		}
	}
	return nil
}
