package holds

import (
	"context"

	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// maxRenewed limits the holds in one script, which then keeps the server busy for a fraction of a millisecond.
const maxRenewed = 128

// renewalsPerRequest returns how many of n holds may be renewed by one script. More than one is the shortcut
// server.SharedRenewals, which needs one server that holds all keys.
func (d *Driver) renewalsPerRequest(ctx context.Context, n int) int {
	if n > 1 && d.server.Uses(server.SharedRenewals) && d.server.Single(ctx) {
		return maxRenewed
	}
	return 1
}
