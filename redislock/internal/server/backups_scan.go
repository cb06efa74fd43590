package server

import (
	"context"
	"strings"

	"github.com/pawl-lock/pawl/redislock/internal/wire"
)

// This file shows a driver the locks and the backups of each primary, so that it can add the backups that are missing.

// Primary is the only server, or one shard of a cluster.
type Primary struct {
	server *Server
	do     node
}

// Primaries returns all primaries.
func (s *Server) Primaries(ctx context.Context) ([]Primary, error) {
	nodes, err := s.primaries(ctx)
	var all []Primary
	for _, p := range nodes {
		all = append(all, Primary{s, p.do})
	}
	return all, err
}

// info returns nothing if the server refuses INFO.
func (p Primary) info() (map[string]string, error) {
	info, err := p.do.info()
	if isFinal(err) {
		return nil, nil
	}
	return info, err
}

// NeedsBackups reports whether the primary evicts keys when it is full. If it hides its policy, the answer is whether
// any process has begun to keep backups.
func (p Primary) NeedsBackups() (bool, error) {
	info, err := p.info()
	if evictionOf(info) == evictionUnknown {
		return indexState(p.server.backupState.index.Load()) == indexFound, err
	}
	return evictionOf(info) != evictsNothing, err
}

// Room returns the memory that the primary has left. The keys of its backups, if they are known, improve the estimate.
func (p Primary) Room(backups []string) (Room, error) {
	info, err := p.info()
	if err != nil {
		return Room{}, err
	}
	return p.server.room(p.do, info, backups), nil
}

// Contents is some keys of one primary.
type Contents struct {
	Locks, Backups []string

	// Misplaced has the backups that are in the place for a cluster, although the server is none.
	Misplaced []Misplaced
}

// Misplaced is a lock, and the index that lists its backup.
type Misplaced struct{ Lock, Index string }

// Scan calls f with each batch of the locks whose keys begin with prefix and end with "}", and of their backups, until f
// returns an error. A key may be passed twice.
func (p Primary) Scan(ctx context.Context, prefix string, f func(Contents) error) error {
	s := p.server
	return p.do.scan(ctx, []string{"MATCH", "*" + globs.Replace(prefix) + "*"}, func(keys []string) error {
		var c Contents
		for _, key := range keys {
			switch lock, place := s.lockOf(key); {
			case !strings.HasPrefix(lock, prefix), !strings.HasSuffix(lock, "}"):
			case place == nowhere:
				c.Locks = append(c.Locks, key)
			case place == indexPerSlot && s.backups().place == oneIndex:
				c.Misplaced = append(c.Misplaced, Misplaced{lock, s.indexOf(place, lock)})
			default:
				c.Backups = append(c.Backups, key)
			}
		}
		return f(c)
	})
}

// WithoutBackup returns the locks that have a field which their backups lack. It takes one round trip, and leaves out
// those that cannot be read.
func (p Primary) WithoutBackup(ctx context.Context, locks []string, field string) (found []string) {
	if len(locks) == 0 {
		return nil
	}

	s := p.server
	var cmds []wire.Command
	for _, lock := range locks {
		for _, key := range []string{lock, s.indexOf(s.backups().place, lock) + ":" + lock} {
			cmds = append(cmds, wire.Command{Name: "HEXISTS", Keys: []string{key}, Args: []string{field}})
		}
	}
	results := s.readAtNode(ctx, cmds)

	for i := 0; i+1 < len(results); i += 2 {
		if lock, backup := results[i], results[i+1]; lock.Int() == 1 && backup.Err == nil && backup.Int() == 0 {
			found = append(found, locks[i/2])
		}
	}
	return found
}
