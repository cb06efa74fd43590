package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/pawl-lock/pawl"
)

// FollowLeader calls use with the leader's address, or with "" while there is no leader. It blocks until ctx ends.
func FollowLeader(ctx context.Context, election *pawl.Election, use func(address string)) error {
	for {
		for leader, err := range election.Observe(ctx) {
			if errors.Is(err, pawl.ErrUnavailable) {
				break // Observe stops after an error, so start it again
			} else if err != nil {
				return err
			}
			use(string(leader.Value))
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
