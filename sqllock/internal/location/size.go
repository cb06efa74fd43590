package location

// This file reads the size of a pool from its URL.

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/pawl-lock/pawl/internal/drivers/storeurl"
)

// sizeParameter is that of pgxpool. MySQL's driver has none, so its URLs take the same.
const sizeParameter = "pool_max_conns"

// maxSize is the most connections that a driver has a use for. A larger size is meant for an application with the same URL.
const maxSize = 20

// poolSize returns the size in a location that [parse] has accepted, or otherwise the default.
func poolSize(location string, defaultSize int) (int, error) {
	location, _ = storeurl.Normalize(location)
	u, err := storeurl.Parse(location)
	if err != nil {
		return 0, err
	}

	size, err := strconv.Atoi(cmp.Or(u.Params.Get(sizeParameter), strconv.Itoa(defaultSize)))
	if err != nil || size < 1 {
		return 0, fmt.Errorf("the parameter %q must be a number of connections, at least 1", sizeParameter)
	}
	return min(size, maxSize), nil
}
