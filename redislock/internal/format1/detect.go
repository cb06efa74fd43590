package format1

import (
	"context"

	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// Used reports whether format 1 has been used since the last migration, as far as the keys of one name show that.
func (l *Layout) Used(ctx context.Context, name string) (bool, error) {
	main, clock := l.Prefix+name, clockKey
	if l.Server.Cluster {
		clock = ""
	}
	r, err := l.Server.Do(ctx, server.Request{Script: detect, Keys: []string{l.Own + "probe:" + tag(main)},
		Args: []string{clock, l.markerKey(), keyOf(tokenPrefix, main), keyOf(lockPrefix, main),
			keyOf(permitsPrefix, main), main}})
	switch reply := r.String(); {
	case err != nil || reply == "" || reply == "denied":
		return false, err
	case reply == "used":
		return true, nil
	default:
		return l.isOldClient(ctx, reply)
	}
}
