package server

import "time"

// workerIdleTimeout is how long a worker waits for another call.
const workerIdleTimeout = time.Second

// run runs f in another goroutine. With the shortcut Workers that goroutine is reused, since a new one has to grow its
// stack for the client library.
func (s *Server) run(f func()) {
	if !s.Uses(Workers) {
		s.calls.Go(f)
		return
	}
	select {
	case s.idle <- f:
	default:
		s.calls.Go(func() { s.work(f) })
	}
}

// work runs f, and then further calls until none has come for workerIdleTimeout.
func (s *Server) work(f func()) {
	timer := time.NewTimer(workerIdleTimeout)
	for {
		f()
		timer.Reset(workerIdleTimeout)
		select {
		case f = <-s.idle:
		case <-timer.C:
			return
		case <-s.Life.Done():
			return
		}
	}
}
