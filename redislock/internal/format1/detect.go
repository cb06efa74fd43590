package format1

import (
	"context"

	"github.com/pawl-lock/pawl/redislock/internal/server"
)

// check says who wants to know whether format 1 has been used.
type check uint8

const (
	requested check = iota // a caller that reports the result
	automatic              // a driver's first attempt, which must not leave a violation in the server's ACL log
)

// used reports whether format 1 has been used since the last migration, as far as the keys of one name show that. An
// automatic check reports false on a server that cannot check a privilege without recording a violation.
func (l *Layout) used(ctx context.Context, name string, c check) (bool, error) {
	main, clock := l.Prefix+name, clockKey
	if l.Server.Cluster {
		clock = ""
	}
	r, err := l.Server.Do(ctx, server.Request{Script: detect, Keys: []string{l.Own + "probe:" + tag(main)},
		Args: []string{clock, l.markerKey(), keyOf(tokenPrefix, main), keyOf(lockPrefix, main),
			keyOf(permitsPrefix, main), main, flag(c == automatic)}})
	switch reply := r.String(); {
	case err != nil || reply == "" || reply == "denied":
		return false, err
	case reply == "used":
		return true, nil
	default:
		return l.isOldClient(ctx, reply)
	}
}
