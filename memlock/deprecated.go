package memlock

import (
	"context"
	"errors"
	"fmt"

	"github.com/pawl-lock/pawl/driver"
)

// TryAll acquires nothing and returns [errors.ErrUnsupported], which tells its caller to try each place separately.
//
// Deprecated: Use pawl.All.
func (d *Driver) TryAll(context.Context, []driver.Place) ([]driver.Grant, error) {
	return nil, fmt.Errorf("memlock: names are acquired one by one: use pawl.All: %w", errors.ErrUnsupported)
}
