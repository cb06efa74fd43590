package fence

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"
)

// serial lets the requests for one resource work one after the other.
type serial struct {
	mu     sync.Mutex
	queues map[string]*queue // of the resources that somebody works on
}

type queue struct {
	busy  chan struct{} // has an element while somebody works
	users int           // who works, and who waits
	abort func()        // ends the request that works, once its time is over; else nil
}

var errTooLong = errors.New("fence: another request has waited too long for this one to end")

// update changes the queue of a resource. Then it ends the request whose time is over, if somebody waits.
func (s *serial) update(resource string, change func(*queue)) *queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queues == nil {
		s.queues = map[string]*queue{}
	}
	q := cmp.Or(s.queues[resource], &queue{busy: make(chan struct{}, 1)})
	s.queues[resource] = q
	if change(q); q.users == 0 {
		delete(s.queues, resource)
	} else if q.users > 1 && q.abort != nil {
		q.abort()
	}
	return q
}

// run waits until no other request for resource is under way, and calls serve, which has the time of limit, and more
// if nobody waits. It returns false if the request ends before.
func (s *serial) run(w http.ResponseWriter, r *http.Request, resource string, limit time.Duration,
	serve func(context.Context)) bool {
	q := s.update(resource, func(q *queue) { q.users++ })
	select {
	case q.busy <- struct{}{}:
		defer func() { <-q.busy }()
	case <-r.Context().Done():
		s.update(resource, func(q *queue) { q.users-- })
		return false
	}
	ctx, end := context.WithCancelCause(r.Context())
	conn, served := http.NewResponseController(w), false
	abort := func() { // where the connection knows no deadlines, the context must do
		end(errTooLong)
		conn.SetReadDeadline(time.Now())
		conn.SetWriteDeadline(time.Now().Add(time.Second))
	}
	defer time.AfterFunc(limit, func() {
		s.update(resource, func(q *queue) {
			if !served {
				q.abort = sync.OnceFunc(abort)
			}
		})
	}).Stop()
	defer s.update(resource, func(q *queue) {
		served, q.abort, q.users = true, nil, q.users-1
		if end(nil); context.Cause(ctx) == errTooLong {
			conn.SetWriteDeadline(time.Time{}) // the connection may serve another request
		}
	})
	serve(ctx)
	return true
}
