package session

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawl-lock/pawl/internal/task"
)

// By default the servers delete at most 10,000 empty containers a minute, and clients can create far more. A session
// therefore deletes those that it has created itself. It cannot help with others: a stat does not tell a container from
// a persistent directory, on which other clients rely. Whatever the session forgets is left to the servers.

const (
	cleanupInterval = time.Second

	// How long a container must have been empty and unchanged. One that has had a single child was used by its creator
	// only. Any other may be known to a kazoo lock, which never creates its directory again, so it stays for as long
	// as servers with the default settings would leave it.
	singleUseIdleTime = 2 * time.Second
	idleTime          = time.Minute

	maxContainers = 500_000 // that a session remembers, at about 150 bytes each
	maxRecentDirs = 10_000
)

// container is a directory that the session has created.
type container struct {
	path    string
	czxid   int64 // tells it from a later directory with the same path
	created time.Time
	due     time.Time // of the next read
	emptyAt int64     // its pzxid when it was last seen empty; any change of its children raises the pzxid
}

// observe reports whether the container has been idle for long enough. If not, it sets the time of the next read.
func (c *container) observe(stat *zk.Stat, now time.Time) (idle bool) {
	if stat.NumChildren > 0 {
		c.postpone(now)
		return false
	}
	if stat.Pzxid == c.emptyAt {
		return true
	}
	c.emptyAt = stat.Pzxid
	c.due = now.Add(idleTime)
	if stat.Cversion == 2 { // one creation and one deletion
		c.due = now.Add(singleUseIdleTime)
	}
	return false
}

// postpone sets the time of the next read of a container that is in use. The intervals double, so a day has 16.
func (c *container) postpone(now time.Time) { c.due = now.Add(now.Sub(c.created)) }

// containers is what a session knows about directories.
type containers struct {
	deletable func(dir string) bool  // nil: none is
	held      func() map[string]bool // returns the directories that contain a hold of the session
	top       string                 // MkdirAll creates none of its parents

	mu       sync.Mutex
	recent   map[string]bool // directories that probably exist
	created  []*container
	cleaning bool // cleanUp is running
}

// DeleteIdleContainers makes the session delete the containers that it creates and that deletable accepts, once they
// have been empty for a while. It does not read those that held returns. It must be called before the session is used
// concurrently.
func (s *Session) DeleteIdleContainers(deletable func(dir string) bool, held func() map[string]bool) {
	s.containers.deletable = deletable
	s.containers.held = held
}

// CreateNothingAbove makes MkdirAll fail instead of creating a parent of dir. It must be called before the session is
// used concurrently.
func (s *Session) CreateNothingAbove(dir string) { s.containers.top = dir }

// firstUse records a use of dir, and reports whether it is the first in recent times.
func (cs *containers) firstUse(dir string) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.recent == nil || len(cs.recent) >= maxRecentDirs {
		cs.recent = map[string]bool{}
	}
	first := !cs.recent[dir]
	cs.recent[dir] = true
	return first
}

func (cs *containers) forgetUse(dir string) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	delete(cs.recent, dir)
}

// add remembers a new container, and reports whether the caller must start cleanUp.
func (cs *containers) add(c *container) (start bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if len(cs.created) < maxContainers {
		cs.created = append(cs.created, c)
	}
	start = !cs.cleaning
	cs.cleaning = true
	return start
}

// putBack remembers a container from takeDue again. Those that have never been empty get only half of the room, so
// that long-lived ones cannot stop the cleanup of the others.
func (cs *containers) putBack(c *container) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.emptyAt != 0 || len(cs.created) < maxContainers/2 {
		cs.created = append(cs.created, c)
	}
}

// takeDue removes and returns the containers that are to be read. It returns false if cleanUp must end.
func (cs *containers) takeDue(now time.Time) (due []*container, cleaning bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.cleaning = len(cs.created) > 0
	cs.created = slices.DeleteFunc(cs.created, func(c *container) bool {
		if c.due.After(now) {
			return false
		}
		due = append(due, c)
		return true
	})
	return due, cs.cleaning
}

// postponeHeld puts back the containers from takeDue that are known to be in use, and returns the others.
func (cs *containers) postponeHeld(due []*container, now time.Time) (others []*container) {
	if len(due) == 0 {
		return nil
	}
	held := cs.held()
	for _, c := range due {
		if held[c.path] {
			c.postpone(now)
			cs.putBack(c)
		} else {
			others = append(others, c)
		}
	}
	return others
}

// remember schedules the cleanup of a container that the session has just created. The library does not return the
// czxid of a new node, so that comes from listed, a pipelined listing which may be nil, or else from a read. It does
// not block.
func (s *Session) remember(dir string, listed *future[Content]) {
	if s.containers.deletable == nil || !s.containers.deletable(dir) {
		return
	}
	s.life.Go(func() {
		var content Content
		err := zk.ErrNoNode
		if listed != nil {
			content, err = listed.wait(s.life)
		}
		if errors.Is(err, zk.ErrNoNode) {
			content.Stat, err = s.stat(s.life, dir)
		}
		if err != nil { // There is no retry, because the directory may be another one after an outage.
			return
		}
		now := time.Now()
		c := &container{path: dir, czxid: content.Stat.Czxid, created: now, due: now.Add(cleanupInterval)}
		if s.containers.add(c) {
			s.cleanUp()
		}
	})
}

// stat sends one request for the stat of a node. Its errors are the library's.
func (s *Session) stat(ctx context.Context, path string) (*zk.Stat, error) {
	return call(ctx, func() (*zk.Stat, error) {
		exists, stat, err := s.conn.Exists(path)
		if err == nil && !exists {
			err = zk.ErrNoNode
		}
		return stat, err
	})
}

// cleanUp deletes idle containers until none is remembered or the session is closed.
func (s *Session) cleanUp() {
	for task.Sleep(s.life, cleanupInterval) {
		due, cleaning := s.containers.takeDue(time.Now())
		if !cleaning {
			return
		}
		due = s.containers.postponeHeld(due, time.Now())
		// A server that lags could show a container that has been replaced. Sync also waits for the end of an outage.
		if len(due) == 0 || s.Sync(s.life, "/") != nil {
			continue
		}
		task.Each(due, MaxInFlight, func(_ int, c *container) {
			if s.deleteIfIdle(c) {
				s.containers.forgetUse(c.path)
			} else {
				s.containers.putBack(c)
			}
		})
	}
}

// deleteIfIdle reads a container and deletes it if it is idle. It returns false if it has to be read again.
func (s *Session) deleteIfIdle(c *container) (finished bool) {
	stat, err := s.stat(s.life, c.path)
	if err == nil && stat.Czxid == c.czxid {
		if !c.observe(stat, time.Now()) {
			return false
		}
		_, err = s.Delete(s.life, c.path)
	}
	retry := ResponseLost(err) || errors.Is(err, zk.ErrNoServer) || errors.Is(err, zk.ErrNotEmpty)
	return !retry
}
