package s3lock

import (
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/pawl-lock/pawl/driver"
)

// minSilence is how long a request must have waited in vain to cast doubt on the idle connections.
const minSilence = 500 * time.Millisecond

// idleGuard keeps requests off idle connections that a firewall or a load balancer has dropped. Over HTTP/1.1 each of
// them would cost a request its whole timeout, and a few such renewals a lease.
type idleGuard struct {
	suspectUntil atomic.Int64 // a driver.Instant: connections that became idle before it may be dead
}

// do sends req. After a request without a response, a read closes each older idle connection that it is given, and
// net/http repeats it on the next. A write cannot be repeated in that way, but after a failure a read comes first.
func (g *idleGuard) do(req *http.Request, send func(*http.Request) (*http.Response, error)) (*http.Response, error) {
	if until := driver.Instant(g.suspectUntil.Load()); until != 0 && req.Method == http.MethodGet {
		trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
			if c.WasIdle && driver.Now().Add(-c.IdleTime) < until {
				c.Conn.Close()
			}
		}}
		req = req.WithContext(httptrace.WithClientTrace(req.Context(), trace))
	}
	sent := driver.Now()
	res, err := send(req)
	if err != nil && driver.Now().Sub(sent) >= minSilence {
		g.suspectUntil.Store(int64(driver.Now()))
	}
	return res, err
}
