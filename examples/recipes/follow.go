package recipes

import (
	"context"
	"log/slog"
	"time"

	"github.com/pawl-lock/pawl"
)

// FollowLeader calls use with the leader's address, or with "" while there is no leader, until ctx ends.
func FollowLeader(ctx context.Context, election *pawl.Election, use func(address string)) {
	for ctx.Err() == nil {
		for leader, err := range election.Observe(ctx) {
			if err != nil {
				slog.Warn("cannot read the leader", "error", err)
				break
			}
			use(string(leader.Value))
		}
		select { // Observe stops after an error, so start it again
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
}
