package location

// This file lets a pool leave a server that hangs, and whose kernel still accepts connections.
//
// For the calls that wait for room in a pool, database/sql connects by itself: one attempt at a time, and without a deadline.
// If that attempt hangs, those that are queued behind it fill the pool, which then opens no connection even after a failover.
// A short timeout would end that, but a slow server would then never be reached. So the attempt goes on beside newer ones.

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"sync"
	"time"
)

const (
	// hedgeInterval is the time between two attempts for one connection, and so the longest delay after a failover.
	hedgeInterval = 30 * time.Second

	// connectTimeout limits all of them together. Linux waits 127 s for a silent address.
	connectTimeout = 150 * time.Second
)

// newPool returns a pool for a server.
func newPool(c sqldriver.Connector) *sql.DB { return sql.OpenDB(hedgedConnector{c}) }

// hedgedConnector starts another attempt at each hedgeInterval, and returns the first result of any.
type hedgedConnector struct{ sqldriver.Connector }

func (c hedgedConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	returned := make(chan struct{})
	defer close(returned)

	results := make(chan attempt)
	for {
		attempts.Go(func() {
			conn, err := c.Connector.Connect(ctx)
			attempt{conn, err}.deliver(results, returned)
		})
		select {
		case result := <-results:
			return result.conn, result.err
		case <-time.After(hedgeInterval):
		}
	}
}

// attempt is the result of one attempt to connect.
type attempt struct {
	conn sqldriver.Conn
	err  error
}

// deliver sends a to results. If the receiver has returned, it closes the connection instead.
func (a attempt) deliver(results chan<- attempt, returned <-chan struct{}) {
	select {
	case results <- a:
	case <-returned:
		if a.err == nil {
			a.conn.Close()
		}
	}
}
