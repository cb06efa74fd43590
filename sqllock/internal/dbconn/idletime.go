package dbconn

import (
	"database/sql"
	"sync"
	"time"
)

// IdleTime is how long a driver's own pool keeps an idle connection. That must be until the next renewal, since the server may
// grant no new one by then. It is safe for concurrent use, and a nil IdleTime does nothing.
type IdleTime struct {
	db *sql.DB

	mu    sync.Mutex
	limit time.Duration
}

// NewIdleTime sets the idle time of a pool to least.
func NewIdleTime(db *sql.DB, least time.Duration) *IdleTime {
	db.SetConnMaxIdleTime(least)
	return &IdleTime{db: db, limit: least}
}

// Cover raises the time for a hold with that TTL, which is renewed after a third of it.
func (t *IdleTime) Cover(ttl time.Duration) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if ttl/2 > t.limit {
		t.limit = ttl / 2
		t.db.SetConnMaxIdleTime(t.limit)
	}
}
