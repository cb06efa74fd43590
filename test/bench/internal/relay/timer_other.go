//go:build !linux

package relay

import "time"

// A timer is time.Sleep here, since only Linux has timerfd.
type timer struct{}

func newTimer() (*timer, error) { return &timer{}, nil }

func (*timer) sleepUntil(due time.Time) error {
	time.Sleep(time.Until(due))
	return nil
}

func (*timer) close() {}
