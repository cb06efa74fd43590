package redislock

import (
	"context"
	"errors"
	"fmt"

	"github.com/pawl-lock/pawl/driver"
	"github.com/pawl-lock/pawl/redislock/internal/plain"
)

// Mode returns what the driver has found out so far.
//
// Deprecated: Use Deaf.
func (d *Driver) Mode() plain.Mode { return plain.Mode{NoMessages: d.Deaf()} }

// TryAll acquires nothing and returns errors.ErrUnsupported, which tells its caller to try each place separately.
//
// Deprecated: Use pawl.All.
func (d *Driver) TryAll(context.Context, []driver.Place) ([]driver.Grant, error) {
	return nil, fmt.Errorf("redislock: names are acquired one by one: use pawl.All: %w", errors.ErrUnsupported)
}
