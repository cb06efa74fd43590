package location

// This file reads the size of a pool from its URL.

import (
	"fmt"
	"strconv"

	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
	"github.com/pawl-lock/pawl/sqllock/internal/dbconn"
)

// sizeParameter is that of pgxpool. MySQL's driver has none, so its URLs take the same.
const sizeParameter = "pool_max_conns"

// poolSize returns the size in a location that [parse] has accepted, or otherwise the default. A size above
// dbconn.MaxSize is meant for an application with the same URL.
func poolSize(location string, defaultSize int) (int, error) {
	location, _ = storeurl.Normalize(location)
	u, err := storeurl.Parse(location)
	if err != nil {
		return 0, err
	}
	if !u.Params.Has(sizeParameter) {
		return defaultSize, nil
	}

	size, err := strconv.Atoi(u.Params.Get(sizeParameter))
	if err != nil || size < 1 {
		return 0, fmt.Errorf("the parameter %q must be a number of connections, at least 1", sizeParameter)
	}
	return min(size, dbconn.MaxSize), nil
}
