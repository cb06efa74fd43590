package exercise

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/internal/drivers/differential"
	"github.com/pawl-lock/pawl/internal/task"
)

const (
	pollInterval     = 500 * time.Millisecond
	expiryAllowance  = 12 * time.Second // how late a backend may end a hold or a result
	maxSkew          = 5 * time.Second  // that the allowance covers
	notificationTime = 5 * time.Second
	maxPollInterval  = 2 * time.Second // a waiter that is told to poll so often needs no notification
)

// tryRenewal renews a lock for two TTLs, while another client tries to acquire it.
func tryRenewal(ctx context.Context, a *attempt) error {
	holder, err := a.acquire(ctx, a.request(0, a.newName(), a.short))
	if err != nil {
		return err
	}
	const renewals = 8
	for i := range renewals {
		task.Sleep(ctx, holder.confirmed.Add(holder.validFor/4).Until())
		if err := holder.expectHeld(ctx, "a lock was lost although it was renewed in time"); err != nil {
			return err
		}
		if i < renewals/2 || i%2 == 0 { // Until the first TTL has passed, a refusal says nothing about renewals.
			continue
		}
		if _, err := a.expectRefusal(ctx, a.rival(holder), holder); err != nil {
			return err
		}
	}
	return nil
}

// tryExpiry waits for a lock that is not renewed. Its former holder must then be unable to affect it.
func tryExpiry(ctx context.Context, a *attempt) error {
	holder, err := a.acquire(ctx, a.request(0, a.newName(), a.short))
	if err != nil {
		return err
	}
	waiter := a.rival(holder)
	waiter.Wait = true
	if _, err := a.expectRefusal(ctx, waiter, holder); err != nil {
		return err
	}
	// Some backends count the TTL from the waiter's first read.
	overdue := driver.Now().Add(max(holder.TTL, holder.validFor) + expiryAllowance)
	for {
		waiter.awaitChange(ctx, pollInterval)
		sent := driver.Now()
		err := waiter.try(ctx)
		if err == nil {
			break
		}
		if !errors.Is(err, driver.ErrHeld) {
			return err
		}
		if sent > overdue {
			return suspicion(fmt.Sprintf("a lock was still held %v after its TTL had ended, so a crashed process would "+
				"block others", expiryAllowance))
		}
	}
	if holder.valid() {
		return violation("a lock passed to another client before the end of its TTL")
	}
	if holder.Token != 0 && waiter.Token <= holder.Token {
		return violation(differential.TokenOrder)
	}

	err = holder.renew(ctx)
	if err == nil {
		return waiter.violationIfValid("an expired lock could be renewed while another client held it")
	}
	if !errors.Is(err, driver.ErrNotHeld) {
		return err
	}
	err = a.client(holder.client).Release(ctx, holder.Hold, driver.End{})
	holder.record(err, "releases")
	if !isReleased(err) {
		return err
	}
	return waiter.expectHeld(ctx, "the release of an expired lock ended the hold of the next client")
}

// polled is the note of a waiter that got the lock without a notification.
const polled = "polled"

// tryNotification releases a lock for which another client waits.
func tryNotification(ctx context.Context, a *attempt) error {
	holder, err := a.acquire(ctx, a.request(0, a.newName(), a.long))
	if err != nil {
		return err
	}
	waiter := a.rival(holder)
	waiter.Wait = true
	held, err := a.expectRefusal(ctx, waiter, holder)
	if err != nil {
		return err
	}
	// A driver may notify once its subscription is active, which must not pass for the release.
	if waiter.awaitChange(ctx, pollInterval) {
		held, err = a.expectRefusal(ctx, waiter, holder)
		if err != nil {
			return err
		}
	}
	if err := holder.release(ctx, driver.End{}); err != nil {
		return err
	}

	overdue := driver.Now().Add(notificationTime)
	for {
		wait := overdue.Until()
		polls := held.Again > 0 && held.Again <= maxPollInterval
		if polls {
			wait = max(held.Again, pollInterval)
		}
		notified := waiter.awaitChange(ctx, wait)
		if !notified && !polls {
			return flaw("a waiter was not notified of a release, so waiting is slow")
		}
		if !notified {
			a.note = polled
		}
		sent := driver.Now()
		err := waiter.try(ctx)
		if err == nil {
			return nil
		}
		held, err = refusal(err)
		if err != nil {
			return err
		}
		if sent > overdue {
			return suspicion("a waiter did not get a lock that was released")
		}
	}
}

// tryOnce finishes a Once, and lets another client request it until its window has ended.
func tryOnce(ctx context.Context, a *attempt) error {
	runner, err := a.acquire(ctx, a.request(0, a.newName(), a.long))
	if err != nil {
		return err
	}
	window := a.short
	result := []byte(`"` + randomText(8) + `"`)
	remembered := driver.Now().Add(window - window/10)
	if err := runner.release(ctx, driver.End{Keep: window, Value: result}); err != nil {
		return err
	}
	overdue := driver.Now().Add(window + expiryAllowance)
	for seen := false; ; task.Sleep(ctx, pollInterval) {
		sent := driver.Now()
		err := a.rival(runner).try(ctx)
		done, isDone := errors.AsType[*driver.DoneError](err)
		switch {
		case err == nil && driver.Now() < remembered:
			return violation("a finished Once could run again within its window")
		case err == nil && !seen:
			return errTooSlow
		case err == nil:
			return nil
		case isDone && !bytes.Equal(done.Value, result):
			return violation("another client got a wrong result of a finished Once")
		case isDone && a.Skew > maxSkew:
			return nil
		case isDone:
			seen = true
		case !errors.Is(err, driver.ErrHeld):
			return err
		case !seen && sent > remembered:
			return suspicion("a finished Once still counted as running, so its result was not returned")
		}
		if sent > overdue {
			return suspicion("a Once could not run again long after its window had ended")
		}
	}
}
