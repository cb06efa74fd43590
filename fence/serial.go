package fence

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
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

// run waits until no other request for resource is under way, and calls serve. After limit, serve is aborted as soon
// as another request waits. run returns false if r ends while it waits.
func (s *serial) run(w http.ResponseWriter, r *http.Request, resource string, limit time.Duration,
	serve func(*http.Request)) bool {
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
	body := &upload{ReadCloser: r.Body}
	body.read.Store(r.ContentLength == 0)
	if r = r.WithContext(ctx); r.ContentLength != 0 {
		r.Body = body
	}
	abort := func() { // where the connection knows no deadlines, the context must do
		end(errTooLong)
		if !body.read.Load() { // after the body a deadline would end all later requests of the connection
			conn.SetReadDeadline(time.Now())
		}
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
	serve(r)
	return true
}

// upload is a body that knows whether it was read to its end.
type upload struct {
	io.ReadCloser
	read atomic.Bool
}

func (u *upload) Read(p []byte) (int, error) {
	n, err := u.ReadCloser.Read(p)
	u.read.Store(err == io.EOF)
	return n, err
}
